/** A server-side gRPC call on an HTTP/2 stream: decodes its requests and sends its responses. */
import type { Socket } from 'node:net';
import { KvError, Status } from '@quorate/proto';
import { ServedCall } from '../calls/served-call.ts';
import {
  messageBytesLimit,
  messageTooLong,
  okStatus,
  type RpcStatus,
  StatusError,
  totalBytes,
} from '../error-status.ts';
import type { ServeOptions } from '../server-options.ts';
import type { ClientStream, Reply, ServerStream, ServiceMethod } from '../service.ts';
import type { ConnectionCalls } from './connection-calls.ts';
import { type FieldText, withField } from './hpack-encoder.ts';
import type { RequestHead } from './request-head.ts';
import type { ReceivingHost, RequestStream } from './request-stream.ts';
import { headBlock, messagePrefixBytes, trailersBlock, trailersOnlyBlock } from './responses.ts';
import type { Sender } from './sender.ts';
import { streamQueueBytesMax } from './stream.ts';

/** The connection interface that a call uses. */
export interface CallHost extends ReceivingHost {
  readonly options: ServeOptions;
  readonly peer: string;
  readonly commonName: string | undefined;
  readonly socket: Socket;
  readonly sender: Sender;
  readonly calls: ConnectionCalls;
  /** Briefly stops reading from the client. */
  throttle(): void;
  /** Schedules a flush of the output. */
  flushLater(): void;
  resetStream(streamId: number): void;
}

const ignore = (): void => {};

export class Call extends ServedCall implements Reply<unknown>, ServerStream<unknown>, ClientStream<unknown> {
  private readonly stream: RequestStream;
  private readonly host: CallHost;
  private readonly isGzip: boolean;
  private headers: FieldText[] | undefined = undefined;
  private trailers: FieldText[] | undefined = undefined;
  private headersSent = false;
  /** Whether `send` returned false and the drain listener has not been called since. */
  private blocked = false;
  private messageListener: (request: unknown) => void = ignore;
  private endListener: () => void = ignore;
  private drainListener: () => void = ignore;

  constructor(stream: RequestStream, head: RequestHead, method: ServiceMethod, host: CallHost) {
    // The calls of embedded handles are passed on to a channel, which joins the pieces of a response.
    super(host.calls, method, head, head.timeoutMs, host.options.isEmbedded !== true);
    this.stream = stream;
    this.host = host;
    this.isGzip = head.isGzip;
  }

  // ---- call

  get peer(): string {
    return this.host.peer;
  }

  get commonName(): string | undefined {
    return this.host.commonName;
  }

  get socket(): Socket {
    return this.host.socket;
  }

  override setHeader(name: string, value: string): void {
    this.headers = withField(this.headers, name, value);
  }

  override setTrailer(name: string, value: string): void {
    this.trailers = withField(this.trailers, name, value);
  }

  override expire(): void {
    this.host.sender.drop(this.stream);
    super.expire();
  }

  override clientProgress(): number {
    const { calls } = this.host;
    if (this.isUploading) return calls.uploadedBytes + this.stream.bodyBytes;
    // A stream with an open window only waits for its turn on the socket.
    return this.isWindowClosed ? this.stream.dequeuedBytes : calls.flushedBytes;
  }

  override evict(othersWait: boolean): void {
    const { host } = this;
    // An embedded caller never pauses a unary call, so its whole process is frozen. It retries the
    // calls of a lost connection, but not a call that was reset.
    const isEmbedded = host.options.isEmbedded === true && this.method.kind === 'unary';
    if (isEmbedded) host.calls.disconnectFrozen(othersWait);
    else if (this.isUploading || this.isWindowClosed) host.resetStream(this.stream.id);
    else host.calls.disconnectFrozen(othersWait);
  }

  // ---- reply

  ok(response: unknown): void {
    const bytes = this.encode(response);
    if (bytes !== undefined) this.encoded(bytes);
  }

  encoded(bytes: Buffer): void {
    if (!this.respond()) return;
    const { host, stream } = this;
    host.options.bytesSent?.add(bytes.length);
    const isPlain = !(this.headersSent || this.isGzip) && this.headers === undefined && this.trailers === undefined;
    if (isPlain && host.sender.unaryResponse(stream, bytes)) {
      stream.dropBody();
      stream.sendingEnded();
      host.flushLater();
      return;
    }
    this.flushHeaders();
    host.sender.message(stream, bytes);
    this.finish(okStatus);
  }

  pieces(pieces: readonly Buffer[]): void {
    const sizeBytes = totalBytes(pieces);
    if (sizeBytes > messageBytesLimit) {
      this.fail(messageTooLong(sizeBytes));
      return;
    }
    if (!this.respond()) return;
    this.host.options.bytesSent?.add(sizeBytes);
    this.flushHeaders();
    this.stream.disposable = disposableOf(pieces);
    this.host.sender.messageInPieces(this.stream, pieces, sizeBytes);
    this.finish(okStatus);
  }

  // ---- response stream

  get queuedBytes(): number {
    return this.stream.queuedBytes;
  }

  send(response: unknown): boolean {
    const bytes = this.encode(response);
    return bytes !== undefined && this.sendEncoded(bytes);
  }

  sendEncoded(bytes: Buffer): boolean {
    if (this.isOver) return false;
    this.flushHeaders();
    this.host.options.bytesSent?.add(bytes.length);
    this.host.sender.message(this.stream, bytes);
    this.reserved?.sent(this.queuedBytes);
    this.host.flushLater();
    if (this.queuedBytes <= streamQueueBytesMax) return true;
    this.blocked = true;
    return false;
  }

  onDrain(fn: () => void): void {
    this.drainListener = fn;
  }

  sendHeaders(): void {
    if (this.isOver) return;
    this.flushHeaders();
    this.host.flushLater();
  }

  end(): void {
    if (this.respond()) this.finish(okStatus);
  }

  // ---- request stream

  onMessage(fn: (request: unknown) => void): void {
    this.messageListener = fn;
  }

  onEnd(fn: () => void): void {
    this.endListener = fn;
  }

  pause(): void {
    this.stream.pause();
  }

  resume(): void {
    this.stream.resume();
  }

  // ---- events of the stream

  /** Admits a request that flow control cannot hold back. */
  accept(sizeBytes: number): void {
    if (!this.isReceiving) return;
    // Uses an inline try block to avoid allocating a closure per call.
    try {
      if (!this.reserved!.acceptRequest(sizeBytes)) this.host.throttle();
    } catch (error) {
      this.crash(error);
    }
  }

  /** Admits a request of which the client can send only `windowBytes` until `start` is called. */
  admitLarge(sizeBytes: number, windowBytes: number, start: () => void): void {
    const { isEmbedded, budget } = this.reserved!.account;
    // The member checks the size of a forwarded request only after it has copied it several times.
    if (isEmbedded && sizeBytes > budget.sizes.requestLimitBytes) this.abort(new KvError('requestTooLarge'));
    else this.admit(sizeBytes, windowBytes, start);
  }

  receive(message: Buffer): void {
    this.host.options.bytesReceived?.add(message.length);
    const { request } = this.method;
    try {
      if (this.hasRequestStream) {
        this.messageListener(request.decode(message));
      } else if (this.isReceiving) {
        // Methods with a single request ignore any further messages.
        if (this.isGzip) this.reserved?.acceptRequest(message.length);
        this.run(request.decode(message));
      }
    } catch (error) {
      this.crash(error);
    }
  }

  receiveEnd(): void {
    if (this.isReceiving) this.fail(new StatusError(Status.INTERNAL, 'unexpected EOF'));
    else this.guard(this.endListener);
  }

  sendingProgressed(): void {
    this.reserved?.setUnsent(this.queuedBytes);
    if (!this.blocked || this.queuedBytes > streamQueueBytesMax / 2) return;
    this.blocked = false;
    this.guard(this.drainListener);
  }

  protected sendError(status: RpcStatus): void {
    this.finish(status);
  }

  protected override get hasRequestData(): boolean {
    return this.stream.bodyBytes > messagePrefixBytes;
  }

  private get isWindowClosed(): boolean {
    return this.stream.sendWindow <= 0 || this.host.sender.window <= 0;
  }

  private flushHeaders(): void {
    if (this.headersSent) return;
    this.headersSent = true;
    this.host.sender.headers(this.stream.id, headBlock(this.headers, this.isGzip), false);
  }

  private finish(status: RpcStatus): void {
    const { host, stream } = this;
    stream.dropBody();
    this.reserved?.sent(stream.queuedBytes);
    if (this.headersSent || this.headers !== undefined) {
      this.flushHeaders();
      host.sender.end(stream, trailersBlock(status, this.trailers));
    } else {
      host.sender.end(stream, trailersOnlyBlock(status, this.trailers, this.isGzip));
    }
    host.flushLater();
  }
}

/** Returns the pieces that are the only one in their ArrayBuffer, and fill more of it than a pooled buffer can. */
function disposableOf(pieces: readonly Buffer[]): Set<Buffer> {
  const users = new Map<ArrayBufferLike, number>();
  for (const { buffer } of pieces) users.set(buffer, (users.get(buffer) ?? 0) + 1);
  return new Set(pieces.filter(({ buffer, length }) => users.get(buffer) === 1 && 2 * length > buffer.byteLength));
}
