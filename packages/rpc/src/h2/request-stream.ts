/**
 * Receives the messages of one call and applies flow control. A message that fills exactly one
 * frame, the common case, is delivered directly. Other data is buffered in a {@link RequestBody}.
 */
import { Status } from '@quorate/proto';
import { StatusError } from '../error-status.ts';
import type { ServeOptions } from '../server-options.ts';
import { type H2Limits, initialWindowOf } from './connection-limits.ts';
import type { Decompressor } from './decompressor.ts';
import { ErrorCode } from './frames.ts';
import { StreamError } from './h2-errors.ts';
import { RequestBody } from './request-body.ts';
import { messagePrefixBytes } from './responses.ts';
import { Stream } from './stream.ts';

/** The connection interface that the receiving half of a stream uses. */
export interface ReceivingHost {
  readonly options: Pick<ServeOptions, 'receiveBytesMax'>;
  readonly limits: H2Limits;
  readonly decompressor: Decompressor;
  /** Bytes buffered for all streams of the connection. */
  heldBytes: number;
  /** Sends WINDOW_UPDATE for stream `id`. */
  sendWindowUpdate(id: number, bytes: number): void;
}

export abstract class RequestStream extends Stream {
  /** Maximum message size, both compressed and decompressed. Set it before the first DATA frame. */
  receiveBytesMax: number;
  private readonly receivingHost: ReceivingHost;
  /** Whether messages may be compressed. */
  protected isGzip: boolean;
  /** The content-length, or -1 if absent. */
  protected contentBytes: number;
  private body: RequestBody | undefined = undefined;
  /** Content bytes received, including message prefixes. */
  bodyBytes = 0;
  /** Flow-controlled bytes received, and how many of them were credited back. */
  private receivedBytes = 0;
  private creditedBytes = 0;
  private paused = false;
  /** Whether a compressed message is waiting for decompression budget. */
  private deferred = false;
  /** Guards against reentrant calls to deliver(). */
  private delivering = false;
  private endDelivered = false;

  constructor(id: number, sendWindow: number, host: ReceivingHost, isGzip: boolean, contentBytes: number) {
    super(id, sendWindow);
    this.receiveBytesMax = host.options.receiveBytesMax;
    this.receivingHost = host;
    this.isGzip = isGzip;
    this.contentBytes = contentBytes;
  }

  /** Receives a message as a view of the socket data. */
  protected abstract receive(message: Buffer): void;
  /** Called once the peer has half-closed the stream and all messages are delivered. */
  protected abstract receiveEnd(): void;
  /** Called if the received data cannot be decoded into messages. */
  protected abstract receiveFailed(error: unknown): void;
  /** Whether message delivery has stopped for good. */
  protected abstract get isDone(): boolean;

  /**
   * Handles DATA with content in [start, end) of `bytes`. `flowBytes` includes padding. Throws
   * StreamError.
   */
  onData(bytes: Buffer, start: number, end: number, flowBytes: number): void {
    this.receivedBytes += flowBytes;
    this.bodyBytes += end - start;
    if (this.receivedBytes - this.creditedBytes > this.receivingHost.limits.streamWindowBytes) {
      throw new StreamError(this.id, ErrorCode.flowControlError, 'flow-control window exceeded');
    }
    if (this.contentBytes !== -1 && this.bodyBytes > this.contentBytes) throw this.wrongContentLength();
    if (this.isDone) return;
    if (this.body === undefined && !this.paused && this.isWholeMessage(bytes, start, end)) {
      this.receive(bytes.subarray(start + messagePrefixBytes, end));
    } else if (end > start) {
      this.gather(bytes.subarray(start, end));
    }
    this.credit();
  }

  /** Handles END_STREAM. Throws StreamError if the content is shorter than its content-length. */
  onRemoteEnd(): void {
    this.remoteClosed = true;
    if (this.contentBytes !== -1 && this.bodyBytes !== this.contentBytes) throw this.wrongContentLength();
    this.deliver();
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    if (!this.paused) return;
    this.paused = false;
    this.deliver();
    this.credit();
  }

  /** Lets the peer send `bytes` more, before they are consumed. */
  protected extendWindow(bytes: number): void {
    if (this.remoteClosed) return;
    this.creditedBytes += bytes;
    this.receivingHost.sendWindowUpdate(this.id, bytes);
  }

  /** Discards the buffered data. */
  dropBody(): void {
    if (this.body === undefined) return;
    this.receivingHost.heldBytes -= this.body.heldBytes;
    this.body = undefined;
  }

  private isWholeMessage(bytes: Buffer, start: number, end: number): boolean {
    const length = end - start - messagePrefixBytes;
    return (
      length >= 0 && bytes[start] === 0 && bytes.readUInt32BE(start + 1) === length && length <= this.receiveBytesMax
    );
  }

  private gather(data: Buffer): void {
    const host = this.receivingHost;
    this.body ??= new RequestBody(this.receiveBytesMax, this.isGzip);
    const heldBefore = this.body.heldBytes;
    this.body.add(data);
    host.heldBytes += this.body.heldBytes - heldBefore;
    this.deliver();
    if (this.body !== undefined && host.heldBytes > host.limits.heldBytesMax) {
      this.receiveFailed(new StatusError(Status.RESOURCE_EXHAUSTED, 'too many unfinished requests on one connection'));
    }
  }

  /**
   * Delivers buffered messages until paused or out of decompression budget, and then the end of the
   * stream.
   */
  private deliver(): void {
    if (this.delivering) return;
    this.delivering = true;
    while (!(this.paused || this.deferred || this.isDone)) {
      const message = this.nextMessage();
      if (message === undefined) break;
      this.receive(message);
    }
    this.delivering = false;
    if (this.paused || this.deferred || this.isDone || !this.remoteClosed || this.endDelivered) return;
    this.endDelivered = true;
    if (this.body === undefined) this.receiveEnd();
    else this.receiveFailed(new StatusError(Status.INTERNAL, 'unexpected EOF'));
  }

  private nextMessage(): Buffer | undefined {
    const { body, receivingHost: host } = this;
    if (body === undefined) return undefined;
    const heldBefore = body.heldBytes;
    let message: Buffer | undefined;
    let failure: unknown;
    try {
      message = this.takeMessage(body);
    } catch (error) {
      failure = error;
    }
    host.heldBytes += body.heldBytes - heldBefore;
    // Dropping the empty buffer re-enables the fast path.
    if (body.heldBytes === 0) this.body = undefined;
    if (failure !== undefined) this.receiveFailed(failure);
    return message;
  }

  private takeMessage(body: RequestBody): Buffer | undefined {
    const frame = body.peek();
    if (frame === undefined) return undefined;
    const message = frame.subarray(messagePrefixBytes);
    const { decompressor } = this.receivingHost;
    const isCompressed = frame[0] === 1;
    if (isCompressed && !decompressor.isFree) {
      this.deferred = true;
      decompressor.whenFree(() => {
        this.deferred = false;
        this.deliver();
        this.credit();
      });
      return undefined;
    }
    body.drop(frame);
    return isCompressed ? decompressor.decompress(message, this.receiveBytesMax) : message;
  }

  /** Sends WINDOW_UPDATE once half a window has been consumed, unless the stream has ended. */
  private credit(): void {
    if (this.remoteClosed || this.isDone) return;
    const bytes = this.receivedBytes - (this.body?.waitingBytes ?? 0) - this.creditedBytes;
    if (bytes < initialWindowOf(this.receivingHost.limits) / 2) return;
    this.creditedBytes += bytes;
    this.receivingHost.sendWindowUpdate(this.id, bytes);
  }

  private wrongContentLength(): StreamError {
    return new StreamError(this.id, ErrorCode.protocolError, 'content does not match content-length');
  }
}
