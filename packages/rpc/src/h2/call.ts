/**
 * A server-side gRPC call: its request, response, deadline and cancellation. Call objects are never
 * pooled, so a handler that responds late or twice cannot affect another call.
 */
import type { Socket } from 'node:net';
import { Status } from '@quorate/proto';
import { cancelCall, listenForCancel } from '../cancellation.ts';
import {
  messageBytesLimit,
  messageTooLong,
  okStatus,
  type RpcStatus,
  StatusError,
  toStatus,
  totalBytes,
} from '../error-status.ts';
import type { ServeOptions } from '../server-options.ts';
import type {
  BidiHandler,
  ClientStream,
  ClientStreamHandler,
  Metadata,
  Reply,
  ServerCall,
  ServerStream,
  ServerStreamHandler,
  ServiceMethod,
  UnaryHandler,
} from '../service.ts';
import type { Deadline, DeadlineWheel, Expiring } from './deadline-wheel.ts';
import { type FieldText, withField } from './hpack-encoder.ts';
import type { RequestHead } from './request-head.ts';
import { type ReceivingHost, RequestStream } from './request-stream.ts';
import { headBlock, trailersBlock, trailersOnlyBlock } from './responses.ts';
import type { Sender } from './sender.ts';
import { streamQueueBytesMax } from './stream.ts';

/** The connection interface that a call uses. */
export interface CallHost extends ReceivingHost {
  readonly options: ServeOptions;
  readonly peer: string;
  readonly commonName: string | undefined;
  readonly socket: Socket;
  readonly sender: Sender;
  readonly wheel: DeadlineWheel;
  /** Schedules a flush of the output. */
  flushLater(): void;
  /** Called when the call has sent its last frame. */
  callEnded(call: Call): void;
}

const ignore = (): void => {};

export class Call
  extends RequestStream
  implements ServerCall, Reply<unknown>, ServerStream<unknown>, ClientStream<unknown>, Expiring
{
  readonly path: string;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined = undefined;
  private readonly host: CallHost;
  private readonly method: ServiceMethod;
  private deadline: Deadline | undefined = undefined;
  private headers: FieldText[] | undefined = undefined;
  private trailers: FieldText[] | undefined = undefined;
  private headersSent = false;
  /** Whether the call has its final status, after which nothing may be sent. */
  private responded = false;
  /** Whether the handler has been invoked. */
  private started = false;
  /** Whether `send` returned false and the drain listener has not been called since. */
  private blocked = false;
  private messageListener: (request: unknown) => void = ignore;
  private endListener: () => void = ignore;
  private drainListener: () => void = ignore;

  /** `method` is the method that `head` requests. */
  constructor(id: number, head: RequestHead, method: ServiceMethod, host: CallHost) {
    super(id, host.sender.streamWindow, host, head.isGzip, head.contentBytes);
    this.path = method.path;
    this.metadata = head;
    this.timeoutMs = head.timeoutMs;
    this.host = host;
    this.method = method;
  }

  /** Starts the call, whose headers arrived at `nowMs`. */
  begin(nowMs: number): void {
    if (this.timeoutMs !== undefined) this.deadline = this.host.wheel.set(this, nowMs, this.timeoutMs);
    const { kind, handler } = this.method;
    if (kind !== 'bidi' && kind !== 'clientStream') return;
    this.started = true;
    this.try(() => (handler as StreamingRequestHandler)(this, this, this));
  }

  /** Aborts the call because the client disconnected or reset the stream. */
  abort(): void {
    this.localClosed = true;
    this.remoteClosed = true;
    this.host.sender.drop(this);
    this.over();
    if (!this.responded) cancelCall(this);
  }

  expire(): void {
    if (this.responded || this.cancelled) return;
    this.host.sender.drop(this);
    this.finish({ code: Status.DEADLINE_EXCEEDED, message: 'context deadline exceeded' });
    cancelCall(this);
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

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  setHeader(name: string, value: string): void {
    this.headers = withField(this.headers, name, value);
  }

  setTrailer(name: string, value: string): void {
    this.trailers = withField(this.trailers, name, value);
  }

  // ---- reply

  ok(response: unknown): void {
    const bytes = this.encode(response);
    if (bytes !== undefined) this.encoded(bytes);
  }

  encoded(bytes: Buffer): void {
    if (!this.canRespond()) return;
    this.host.options.bytesSent?.add(bytes.length);
    const isPlain = !(this.headersSent || this.isGzip) && this.headers === undefined && this.trailers === undefined;
    if (isPlain && this.host.sender.unaryResponse(this, bytes)) {
      this.headersSent = true;
      this.responded = true;
      this.over();
      this.sendingEnded();
    } else {
      this.flushHeaders();
      this.host.sender.message(this, bytes);
      this.finish(okStatus);
    }
    this.host.flushLater();
  }

  pieces(pieces: readonly Buffer[]): void {
    const sizeBytes = totalBytes(pieces);
    if (sizeBytes > messageBytesLimit) {
      this.fail(messageTooLong(sizeBytes));
      return;
    }
    if (!this.canRespond()) return;
    this.host.options.bytesSent?.add(sizeBytes);
    this.flushHeaders();
    this.host.sender.messageInPieces(this, pieces, sizeBytes);
    this.finish(okStatus);
    this.host.flushLater();
  }

  fail(error: unknown): void {
    const status = toStatus(error, this.path, this.host.options.logger);
    if (this.canRespond()) this.finish(status);
  }

  // ---- response stream

  send(response: unknown): boolean {
    const bytes = this.encode(response);
    return bytes !== undefined && this.sendEncoded(bytes);
  }

  sendEncoded(bytes: Buffer): boolean {
    if (this.cancelled || this.responded) return false;
    this.flushHeaders();
    this.host.options.bytesSent?.add(bytes.length);
    this.host.sender.message(this, bytes);
    this.host.flushLater();
    if (this.queuedBytes <= streamQueueBytesMax) return true;
    this.blocked = true;
    return false;
  }

  onDrain(fn: () => void): void {
    this.drainListener = fn;
  }

  sendHeaders(): void {
    if (this.cancelled || this.responded) return;
    this.flushHeaders();
    this.host.flushLater();
  }

  end(): void {
    if (this.canRespond()) this.finish(okStatus);
  }

  // ---- request stream

  onMessage(fn: (request: unknown) => void): void {
    this.messageListener = fn;
  }

  onEnd(fn: () => void): void {
    this.endListener = fn;
  }

  // ---- stream callbacks

  protected receive(message: Buffer): void {
    this.host.options.bytesReceived?.add(message.length);
    const { kind, handler, request } = this.method;
    // Uses an inline try block to avoid allocating a closure per message.
    try {
      if (kind === 'bidi' || kind === 'clientStream') {
        this.messageListener(request.decode(message));
      } else if (!this.started) {
        // Methods with a single request ignore any further messages.
        this.started = true;
        (handler as SingleRequestHandler)(request.decode(message), this, this);
      }
    } catch (error) {
      this.receiveFailed(error);
    }
  }

  protected receiveEnd(): void {
    if (this.started) this.try(this.endListener);
    else this.fail(new StatusError(Status.INTERNAL, 'unexpected EOF'));
  }

  protected receiveFailed(error: unknown): void {
    this.fail(error);
    cancelCall(this);
  }

  protected get isDone(): boolean {
    return this.responded || this.cancelled;
  }

  sendingProgressed(): void {
    if (!this.blocked || this.queuedBytes > streamQueueBytesMax / 2 || this.cancelled || this.responded) return;
    this.blocked = false;
    this.try(this.drainListener);
  }

  sendingEnded(): void {
    this.localClosed = true;
    this.host.callEnded(this);
  }

  private try(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.receiveFailed(error);
    }
  }

  private encode(response: unknown): Buffer | undefined {
    try {
      return this.method.response.encode(response);
    } catch (error) {
      this.fail(error);
      return undefined;
    }
  }

  private canRespond(): boolean {
    if (this.cancelled) return false;
    if (!this.responded) return true;
    this.host.options.logger.error('handler responded twice', { path: this.path });
    return false;
  }

  private flushHeaders(): void {
    if (this.headersSent) return;
    this.headersSent = true;
    this.host.sender.headers(this.id, headBlock(this.headers, this.isGzip), false);
  }

  private finish(status: RpcStatus): void {
    this.responded = true;
    this.over();
    if (this.headersSent || this.headers !== undefined) {
      this.flushHeaders();
      this.host.sender.end(this, trailersBlock(status, this.trailers));
    } else {
      this.headersSent = true;
      this.host.sender.end(this, trailersOnlyBlock(status, this.trailers, this.isGzip));
    }
    this.host.flushLater();
  }

  /** Releases the deadline and the buffered request body. */
  private over(): void {
    if (this.deadline !== undefined) this.host.wheel.clear(this.deadline);
    this.dropBody();
  }
}

type SingleRequestHandler = UnaryHandler<unknown, unknown> & ServerStreamHandler<unknown, unknown>;
type StreamingRequestHandler = ClientStreamHandler<unknown, unknown> & BidiHandler<unknown, unknown>;
