/**
 * Tells gRPC connections from plain HTTP/2 ones by the content type of their first request, because
 * grpc-js cannot share a connection with another handler.
 *
 * gRPC clients wait for the server's SETTINGS before they send a request, so this module sends one.
 * It removes the acknowledgment, which the next server would reject as unsolicited, and returns all
 * other bytes to the socket.
 */
import type { Socket } from 'node:net';
import { h2Limits } from '../h2/connection-limits.ts';
import {
  Flag,
  FrameType,
  frameBytesDefault,
  frameHeaderBytes,
  prefaceText,
  Setting,
  writeFrameHeader,
} from '../h2/frames.ts';
import { HpackDecoder } from '../h2/hpack-decoder.ts';
import type { ServeOptions } from '../server-options.ts';

export type ConnectionKind = 'grpc' | 'http';

/** A client that sends more than this before its connection is classified is disconnected. */
const heldBytesMax = 4 * 1024 * 1024;

/**
 * Reads from `socket`, after `head`, and calls `onKind` with the socket paused. A connection with
 * no request after `handshakeTimeoutMs` counts as gRPC. One that is malformed, or has not
 * acknowledged the SETTINGS by then, is closed.
 */
export function classifyConnection(
  socket: Socket,
  head: Buffer,
  options: Pick<ServeOptions, 'clock' | 'handshakeTimeoutMs' | 'maxConcurrentStreams'>,
  onKind: (kind: ConnectionKind) => void,
): void {
  const opening = new Opening();
  const timer = options.clock.after(options.handshakeTimeoutMs, () => {
    if (opening.isAcknowledged) finish('grpc');
    else socket.destroy();
  });
  const onEnd = (): void => void socket.destroy();
  const onData = (data: Buffer): void => {
    try {
      opening.add(data);
    } catch {
      socket.destroy();
      return;
    }
    if (opening.isAcknowledged && opening.kind !== undefined) finish(opening.kind);
  };
  const finish = (kind: ConnectionKind): void => {
    timer.cancel();
    socket.off('data', onData).off('end', onEnd).pause();
    socket.unshift(opening.bytes());
    onKind(kind);
  };
  socket.once('close', () => timer.cancel());
  socket.write(settingsFrame(options.maxConcurrentStreams));
  socket.on('data', onData).on('end', onEnd).resume();
  onData(head);
}

/** The first frames of a connection. */
class Opening {
  isAcknowledged = false;
  kind: ConnectionKind | undefined;
  /** The preface and the complete frames, except for the acknowledgment. */
  readonly #parts: Buffer[] = [];
  readonly #headerBlock: Buffer[] = [];
  #rest: Buffer = Buffer.alloc(0);
  #receivedBytes = 0;

  /** Throws if the bytes are malformed or too many. */
  add(data: Buffer): void {
    this.#receivedBytes += data.length;
    if (this.#receivedBytes > heldBytesMax) throw new RangeError('too much data before the first request');
    this.#rest = Buffer.concat([this.#rest, data]);
    if (this.#parts.length === 0) {
      if (this.#rest.length < prefaceText.length) return;
      this.#parts.push(this.#take(prefaceText.length));
      if (this.#parts[0]!.toString('latin1') !== prefaceText) throw new Error('invalid preface');
    }
    while (this.#rest.length >= frameHeaderBytes) {
      const payloadBytes = this.#rest.readUIntBE(0, 3);
      if (payloadBytes > frameBytesDefault) throw new RangeError('frame too large');
      if (this.#rest.length < frameHeaderBytes + payloadBytes) return;
      this.#addFrame(this.#take(frameHeaderBytes + payloadBytes));
    }
  }

  bytes(): Buffer {
    return Buffer.concat([...this.#parts, this.#rest]);
  }

  #take(count: number): Buffer {
    const taken = this.#rest.subarray(0, count);
    this.#rest = this.#rest.subarray(count);
    return taken;
  }

  #addFrame(frame: Buffer): void {
    const [type, flags] = [frame[3]!, frame[4]!];
    if (type === FrameType.settings && (flags & Flag.ack) !== 0 && !this.isAcknowledged) {
      this.isAcknowledged = true;
      return;
    }
    this.#parts.push(frame);
    if (this.kind !== undefined || (type !== FrameType.headers && type !== FrameType.continuation)) return;
    this.#headerBlock.push(type === FrameType.headers ? fragmentOf(frame) : frame.subarray(frameHeaderBytes));
    if ((flags & Flag.endHeaders) !== 0) this.kind = kindOf(Buffer.concat(this.#headerBlock));
  }
}

/** Returns the payload of a HEADERS frame without its padding and priority (RFC 9113, 6.2). */
function fragmentOf(frame: Buffer): Buffer {
  const isPadded = (frame[4]! & Flag.padded) !== 0;
  const start = frameHeaderBytes + (isPadded ? 1 : 0) + ((frame[4]! & Flag.priority) === 0 ? 0 : 5);
  return frame.subarray(start, frame.length - (isPadded ? frame.readUInt8(frameHeaderBytes) : 0));
}

function kindOf(block: Buffer): ConnectionKind {
  const { fields } = new HpackDecoder(h2Limits.headerListBytesMax).decode(block, 0, block.length);
  const contentType = fields.find(({ name }) => name === 'content-type')?.value;
  return contentType?.startsWith('application/grpc') === true ? 'grpc' : 'http';
}

function settingsFrame(maxConcurrentStreams: number): Buffer {
  const frame = Buffer.alloc(frameHeaderBytes + 6);
  writeFrameHeader(frame, 0, 6, FrameType.settings, 0, 0);
  frame.writeUInt16BE(Setting.maxConcurrentStreams, frameHeaderBytes);
  frame.writeUInt32BE(maxConcurrentStreams, frameHeaderBytes + 2);
  return frame;
}
