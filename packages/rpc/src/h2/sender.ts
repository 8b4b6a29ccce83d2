/**
 * Sends the frames of a connection's streams, subject to flow control and socket backpressure. Data
 * that cannot be sent immediately is queued on its stream. Blocked streams are served round-robin,
 * so that a large response does not starve small ones.
 */
import { Fifo } from '@quorate/base';
import {
  Flag,
  FrameType,
  frameBytesDefault,
  frameHeaderBytes,
  windowDefault,
  windowLimit,
  writeFrameHeader,
  writeUint32,
} from './frames.ts';
import type { Output } from './output.ts';
import { messagePrefixBytes, unaryDataOffset, unaryPrefix, unarySuffix } from './responses.ts';
import type { Stream } from './stream.ts';

/** Approximate number of bytes that a stream sends per round. */
const quantumBytes = 64 * 1024;
/** Minimum size of a partial DATA frame that counts toward {@link Sender.usefulFramesSent}. */
const usefulBytesMin = 1_024;
/** Unary messages up to this size are copied into one buffer with their headers. */
const smallMessageBytesMax = 4 * 1024;

export class Sender {
  /** The connection-level send window. */
  window: number = windowDefault;
  /** Initial send window of new streams, from the peer's SETTINGS. */
  streamWindow: number = windowDefault;
  /** Maximum payload size to send, from the peer's SETTINGS. */
  frameBytesMax: number = frameBytesDefault;
  /** Whether socket backpressure is blocking DATA frames. */
  congested = false;
  /** Total bytes queued on streams, and the number of such streams. */
  queuedBytes = 0;
  queuedStreams = 0;
  /** A pending dynamic table size update, to prepend to the next header block. */
  tableSizeUpdate: Buffer | undefined = undefined;
  /** Number of frames sent for calls. */
  callFramesSent = 0;
  /**
   * Number of DATA frames that earn the peer flood credit. Tiny frames forced by a small window do
   * not count.
   */
  usefulFramesSent = 0;
  /** DATA frames are queued while this many bytes are waiting to be written. */
  private readonly socketBytesMax: number;
  private readonly output: Output;
  private readonly scheduled = new Fifo<Stream>();

  constructor(output: Output, socketBytesMax: number) {
    this.output = output;
    this.socketBytesMax = socketBytesMax;
  }

  /**
   * Fast path that sends a successful unary response: headers, message and trailers. Returns false,
   * without sending anything, if it cannot all be sent immediately.
   */
  unaryResponse(stream: Stream, message: Buffer): boolean {
    const length = message.length;
    const dataBytes = length + messagePrefixBytes;
    if (length > smallMessageBytesMax || this.congested || this.tableSizeUpdate !== undefined) return false;
    if (dataBytes > this.window || dataBytes > stream.sendWindow) return false;
    let at = this.output.reserve(unaryPrefix.length + length + unarySuffix.length);
    const chunk = this.output.chunk;
    chunk.set(unaryPrefix, at);
    writeUint32(chunk, at + 5, stream.id);
    writeFrameHeader(chunk, at + unaryDataOffset, dataBytes, FrameType.data, 0, stream.id);
    writePrefix(chunk, at + unaryDataOffset + frameHeaderBytes, length);
    at += unaryPrefix.length;
    chunk.set(message, at);
    at += length;
    chunk.set(unarySuffix, at);
    writeUint32(chunk, at + 5, stream.id);
    this.sent(stream, dataBytes);
    return true;
  }

  /**
   * Fast path that sends a complete request: headers and one message with END_STREAM. Returns
   * false, without sending anything, if it cannot all be sent immediately.
   */
  request(stream: Stream, block: Buffer, message: Buffer): boolean {
    const dataBytes = message.length + messagePrefixBytes;
    if (block.length + dataBytes > smallMessageBytesMax || this.congested || this.tableSizeUpdate !== undefined) {
      return false;
    }
    if (dataBytes > this.window || dataBytes > stream.sendWindow) return false;
    const dataAt = frameHeaderBytes + block.length;
    const at = this.output.reserve(dataAt + frameHeaderBytes + dataBytes);
    const chunk = this.output.chunk;
    writeFrameHeader(chunk, at, block.length, FrameType.headers, Flag.endHeaders, stream.id);
    chunk.set(block, at + frameHeaderBytes);
    writeFrameHeader(chunk, at + dataAt, dataBytes, FrameType.data, Flag.endStream, stream.id);
    writePrefix(chunk, at + dataAt + frameHeaderBytes, message.length);
    chunk.set(message, at + dataAt + frameHeaderBytes + messagePrefixBytes);
    this.callFramesSent++;
    this.sent(stream, dataBytes);
    return true;
  }

  /** Sends a header block, and closes the local side of the stream if `endStream` is set. */
  headers(streamId: number, block: Buffer, endStream: boolean): void {
    let rest = block;
    if (this.tableSizeUpdate !== undefined) {
      rest = Buffer.concat([this.tableSizeUpdate, block]);
      this.tableSizeUpdate = undefined;
    }
    this.callFramesSent++;
    let type: number = FrameType.headers;
    let flags: number = endStream ? Flag.endStream : 0;
    do {
      const part = rest.subarray(0, this.frameBytesMax);
      rest = rest.subarray(part.length);
      this.frameHeader(part.length, type, rest.length === 0 ? flags | Flag.endHeaders : flags, streamId);
      this.output.append(part);
      type = FrameType.continuation;
      flags = 0;
    } while (rest.length > 0);
  }

  /**
   * Sends a message, and queues whatever cannot be sent yet. The headers must already have been
   * sent.
   */
  message(stream: Stream, message: Buffer): void {
    const bytes = messagePrefixBytes + message.length;
    const isFree = stream.queuedBytes === 0 && !this.congested && bytes <= this.frameBytesMax;
    if (isFree && bytes <= this.window && bytes <= stream.sendWindow) {
      const at = this.output.reserve(frameHeaderBytes + messagePrefixBytes);
      writeFrameHeader(this.output.chunk, at, bytes, FrameType.data, 0, stream.id);
      writePrefix(this.output.chunk, at + frameHeaderBytes, message.length);
      this.output.append(message);
      this.usefulFramesSent++;
      this.sent(stream, bytes);
      return;
    }
    this.messageInPieces(stream, [message], message.length);
  }

  /** Sends a message made of `pieces`, `sizeBytes` in total. They are referenced until sent. */
  messageInPieces(stream: Stream, pieces: readonly Buffer[], sizeBytes: number): void {
    const prefix = Buffer.allocUnsafe(messagePrefixBytes);
    writePrefix(prefix, 0, sizeBytes);
    this.data(stream, [prefix, ...pieces], messagePrefixBytes + sizeBytes);
  }

  /**
   * Sends only the prefix of a message of `sizeBytes`, even to a congested socket. Returns false if
   * flow control does not allow it.
   */
  prefix(stream: Stream, sizeBytes: number): boolean {
    if (Math.min(this.window, stream.sendWindow) < messagePrefixBytes) return false;
    const at = this.output.reserve(frameHeaderBytes + messagePrefixBytes);
    writeFrameHeader(this.output.chunk, at, messagePrefixBytes, FrameType.data, 0, stream.id);
    writePrefix(this.output.chunk, at + frameHeaderBytes, sizeBytes);
    this.sent(stream, messagePrefixBytes);
    return true;
  }

  /** Sends raw data of `sizeBytes` in total, without adding a gRPC message prefix. */
  data(stream: Stream, pieces: readonly Buffer[], sizeBytes: number): void {
    if (sizeBytes === 0) return;
    if (stream.queuedBytes === 0) this.queuedStreams++;
    stream.queue ??= [];
    for (const piece of pieces) if (piece.length > 0) stream.queue.push(piece);
    stream.queuedBytes += sizeBytes;
    this.queuedBytes += sizeBytes;
    if (!stream.isScheduled) this.sendQueued(stream);
  }

  /** Ends the stream after its queued data, with `block` as trailers unless it is empty. */
  end(stream: Stream, block: Buffer): void {
    if (stream.queuedBytes > 0) {
      stream.lastBlock = block;
      return;
    }
    this.lastFrame(stream.id, block);
    stream.sendingEnded();
  }

  /** Discards the queued data of `stream`. */
  drop(stream: Stream): void {
    if (stream.queuedBytes === 0) return;
    this.queuedStreams--;
    this.queuedBytes -= stream.dropQueue();
  }

  /** Resumes `stream` after its window changed. */
  resume(stream: Stream): void {
    if (stream.queuedBytes > 0 && !stream.isScheduled) this.sendQueued(stream);
  }

  /** Resumes blocked streams as far as the connection window and the socket allow. */
  resumeAll(): void {
    // Unfinished streams are requeued, so the loop runs until none can make progress.
    while (this.scheduled.length > 0 && this.window > 0 && !this.congested) {
      const stream = this.scheduled.shift()!;
      stream.isScheduled = false;
      if (stream.queuedBytes > 0) this.sendQueued(stream);
    }
  }

  /** Whether any stream is waiting to send. */
  get hasScheduled(): boolean {
    return this.scheduled.length > 0;
  }

  /** Grows the connection window. Returns false if it overflows. */
  addWindow(increment: number): boolean {
    this.window += increment;
    return this.window <= windowLimit;
  }

  private sendQueued(stream: Stream): void {
    let quantum = quantumBytes;
    while (stream.queuedBytes > 0 && stream.sendWindow > 0) {
      if ((quantum <= 0 && this.hasScheduled) || this.window <= 0 || this.congested) {
        stream.isScheduled = true;
        this.scheduled.push(stream);
        break;
      }
      const size = Math.min(stream.queuedBytes, stream.sendWindow, this.window, this.frameBytesMax);
      this.dataFrame(stream, size);
      quantum -= size;
    }
    if (stream.queuedBytes === 0 && stream.lastBlock !== undefined) {
      this.lastFrame(stream.id, stream.lastBlock);
      stream.lastBlock = undefined;
      stream.sendingEnded();
      return;
    }
    stream.sendingProgressed();
  }

  private lastFrame(streamId: number, block: Buffer): void {
    if (block.length > 0) this.headers(streamId, block, true);
    else this.frameHeader(0, FrameType.data, Flag.endStream, streamId);
  }

  private dataFrame(stream: Stream, size: number): void {
    this.frameHeader(size, FrameType.data, 0, stream.id);
    const queue = stream.queue!;
    let left = size;
    let sentCount = 0;
    while (left > 0) {
      const first = queue[sentCount]!;
      const from = stream.queueOffset;
      const count = Math.min(left, first.length - from);
      this.output.append(count === first.length ? first : first.subarray(from, from + count));
      left -= count;
      if (from + count === first.length) {
        if (stream.disposable?.delete(first) === true) this.output.discardAfterWrite(first.buffer);
        sentCount++;
        stream.queueOffset = 0;
      } else {
        stream.queueOffset = from + count;
      }
    }
    // Removing the pieces one by one would move a long queue once for each of them.
    queue.splice(0, sentCount);
    stream.queuedBytes -= size;
    stream.dequeuedBytes += size;
    this.queuedBytes -= size;
    if (stream.queuedBytes === 0) this.queuedStreams--;
    if (stream.queuedBytes === 0 || size >= usefulBytesMin) this.usefulFramesSent++;
    this.sent(stream, size);
  }

  private sent(stream: Stream, dataBytes: number): void {
    stream.sendWindow -= dataBytes;
    this.window -= dataBytes;
    this.callFramesSent++;
    if (this.output.sizeBytes >= this.socketBytesMax) this.congested = true;
  }

  private frameHeader(length: number, type: number, flags: number, streamId: number): void {
    const at = this.output.reserve(frameHeaderBytes);
    writeFrameHeader(this.output.chunk, at, length, type, flags, streamId);
  }
}

function writePrefix(into: Buffer, at: number, messageBytes: number): void {
  into[at] = 0;
  writeUint32(into, at + 1, messageBytes);
}
