/**
 * Presents a grpc-js server call to a handler. grpc-js does the framing, decompression and
 * deadlines, and passes encoded messages in both directions.
 */
import type { Metadata as GrpcMetadata, ServerDuplexStream, StatusObject, sendUnaryData } from '@grpc/grpc-js';
import { Status } from '@quorate/proto';
import type { Account } from '../byte-budget.ts';
import { CallCharge } from '../call-charge.ts';
import { cancelCall, listenForCancel } from '../cancellation.ts';
import {
  messageBytesLimit,
  messageTooLong,
  type RpcStatus,
  StatusError,
  tooLargeText,
  toStatus,
  totalBytes,
} from '../error-status.ts';
import { streamQueueBytesMax } from '../h2/stream.ts';
import type { CallSettings } from '../server-options.ts';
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

/** A call object of grpc-js. The method's kind determines which of these members it has. */
export type NativeCall = ServerDuplexStream<Buffer, Buffer> & { readonly request?: Buffer };

/** Returns whether the call is from a version of grpc-js before 1.14. */
export function isLegacy(native: NativeCall): boolean {
  return native.getAuthContext === undefined;
}

const ignore = (): void => {};

export class GrpcJsCall implements ServerCall, Reply<unknown>, ServerStream<unknown>, ClientStream<unknown> {
  readonly path: string;
  readonly metadata: Metadata;
  readonly peer: string;
  readonly timeoutMs: number | undefined;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined = undefined;
  queuedBytes = 0;
  /** Called when the call gets its final status. */
  onFinish: () => void = ignore;
  readonly #method: ServiceMethod;
  readonly #native: NativeCall;
  /** Completes a call with a single response. Undefined if the response is a stream. */
  readonly #respond: sendUnaryData<Buffer> | undefined;
  readonly #options: CallSettings;
  readonly #charge: CallCharge | undefined;
  /** Number of messages that grpc-js has written. */
  #writtenCount = 0;
  #identity: { readonly commonName: string | undefined } | undefined;
  #headers: GrpcMetadata | undefined;
  #trailers: GrpcMetadata | undefined;
  #headersSent = false;
  /** Whether the call has its final status, after which nothing may be sent. */
  #responded = false;
  /** Whether `send` returned false and the drain listener has not been called since. */
  #blocked = false;
  #messageListener: (request: unknown) => void = ignore;
  #endListener: () => void = ignore;
  #drainListener: () => void = ignore;

  constructor(
    method: ServiceMethod,
    native: NativeCall,
    respond: sendUnaryData<Buffer> | undefined,
    options: CallSettings,
  ) {
    this.path = method.path;
    this.metadata = { get: (name) => firstValue(native.metadata, name) };
    this.peer = native.getPeer();
    const deadlineMs = Number(native.getDeadline());
    this.timeoutMs = Number.isFinite(deadlineMs) ? Math.max(0, deadlineMs - options.clock.wallMs()) : undefined;
    this.#method = method;
    this.#native = native;
    this.#respond = respond;
    this.#options = options;
    const charged = { progress: () => this.#writtenCount, evict: (error: unknown) => this.abort(error) };
    // grpc-js can neither hold back a request nor discard a response, so the budget is approximate.
    this.#charge = options.budget && new CallCharge(options.budget, charged);
  }

  /** Runs the handler. */
  begin(): void {
    const { kind, handler } = this.#method;
    const native = this.#native;
    if (kind === 'unary' || kind === 'serverStream') {
      this.#try(() => {
        this.#charge?.received(native.request!.length);
        (handler as SingleRequestHandler)(this.#decode(native.request!), this, this);
      });
      return;
    }
    native.on('data', (bytes: Buffer) => this.#try(() => this.#messageListener(this.#decode(bytes))));
    native.on('end', () => this.#try(this.#endListener));
    this.#try(() => (handler as StreamingRequestHandler)(this, this, this));
  }

  /** Cancels the handler, unless it has responded, because grpc-js has closed the stream. */
  closed(): void {
    this.#charge?.close();
    if (!this.#responded) cancelCall(this);
  }

  /** Fails the call and cancels the handler, unless it has responded. */
  abort(error: unknown): void {
    if (this.#isDone) return;
    this.fail(error);
    cancelCall(this);
  }

  // ---- call

  get account(): Account | undefined {
    return this.#charge?.account;
  }

  park(): void {
    this.#charge?.park();
  }

  /** Read on first use, because grpc-js parses the certificate each time. */
  get commonName(): string | undefined {
    this.#identity ??= { commonName: commonNameOf(this.#native) };
    return this.#identity.commonName;
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  setHeader(name: string, value: string): void {
    this.#headers = this.#withField(this.#headers, name, value);
  }

  setTrailer(name: string, value: string): void {
    this.#trailers = this.#withField(this.#trailers, name, value);
  }

  // ---- reply

  ok(response: unknown): void {
    const bytes = this.#encode(response);
    if (bytes !== undefined) this.encoded(bytes);
  }

  encoded(bytes: Buffer): void {
    if (!this.#finish()) return;
    this.#options.bytesSent?.add(bytes.length);
    this.#charge?.setUnsent(bytes.length);
    this.#respond?.(null, bytes, this.#trailers);
  }

  pieces(pieces: readonly Buffer[]): void {
    const sizeBytes = totalBytes(pieces);
    if (sizeBytes > messageBytesLimit) this.fail(messageTooLong(sizeBytes));
    else this.encoded(Buffer.concat(pieces, sizeBytes));
  }

  fail(error: unknown): void {
    const status = toStatus(error, this.path, this.#options.logger);
    if (!this.#finish()) return;
    const failure = nativeError(status, this.#trailers);
    if (this.#respond === undefined) this.#native.emit('error', failure);
    else this.#respond(failure);
  }

  // ---- response stream

  send(response: unknown): boolean {
    const bytes = this.#encode(response);
    return bytes !== undefined && this.sendEncoded(bytes);
  }

  sendEncoded(bytes: Buffer): boolean {
    if (this.#isDone) return false;
    this.sendHeaders();
    this.#options.bytesSent?.add(bytes.length);
    // The stream's own high-water mark counts messages, however large they are.
    const sizeBytes = bytes.length + messagePrefixBytes;
    this.queuedBytes += sizeBytes;
    this.#charge?.setUnsent(this.queuedBytes);
    this.#native.write(bytes, () => this.#written(sizeBytes));
    if (this.queuedBytes <= streamQueueBytesMax) return true;
    this.#blocked = true;
    return false;
  }

  onDrain(fn: () => void): void {
    this.#drainListener = fn;
  }

  sendHeaders(): void {
    if (this.#headersSent || this.#isDone) return;
    this.#headersSent = true;
    this.#native.sendMetadata(this.#headers ?? this.#newMetadata());
  }

  end(): void {
    if (this.#finish()) this.#native.end(this.#trailers);
  }

  // ---- request stream

  onMessage(fn: (request: unknown) => void): void {
    this.#messageListener = fn;
  }

  onEnd(fn: () => void): void {
    this.#endListener = fn;
  }

  pause(): void {
    this.#native.pause();
  }

  resume(): void {
    this.#native.resume();
  }

  get #isDone(): boolean {
    return this.#responded || this.cancelled;
  }

  /** Runs a step of the handler, unless the call is over. An exception aborts the call. */
  #try(step: () => void): void {
    if (this.#isDone) return;
    try {
      step();
    } catch (error) {
      this.fail(error);
      cancelCall(this);
    }
  }

  #decode(bytes: Buffer): unknown {
    const { receiveBytesMax, bytesReceived } = this.#options;
    if (bytes.length > receiveBytesMax) {
      throw new StatusError(Status.RESOURCE_EXHAUSTED, tooLargeText(bytes.length, receiveBytesMax));
    }
    bytesReceived?.add(bytes.length);
    return this.#method.request.decode(bytes);
  }

  #encode(response: unknown): Buffer | undefined {
    try {
      return this.#method.response.encode(response);
    } catch (error) {
      this.fail(error);
      return undefined;
    }
  }

  #written(sizeBytes: number): void {
    this.queuedBytes -= sizeBytes;
    this.#writtenCount++;
    this.#charge?.setUnsent(this.queuedBytes);
    if (!this.#blocked || this.queuedBytes > streamQueueBytesMax / 2) return;
    this.#blocked = false;
    this.#try(this.#drainListener);
  }

  /** Prepares to send the final status. Returns false if the call is already over. */
  #finish(): boolean {
    if (this.cancelled) return false;
    if (this.#responded) {
      this.#options.logger.error('handler responded twice', { path: this.path });
      return false;
    }
    if (this.#headers !== undefined) this.sendHeaders();
    this.#responded = true;
    this.onFinish();
    // An old version may never report that the response has been sent.
    if (isLegacy(this.#native)) this.#charge?.close();
    return true;
  }

  #withField(metadata: GrpcMetadata | undefined, name: string, value: string): GrpcMetadata {
    const fields = metadata ?? this.#newMetadata();
    fields.set(name, name.endsWith('-bin') ? Buffer.from(value, 'base64') : value);
    return fields;
  }

  /** Uses the class of the request's metadata, which belongs to the server's copy of grpc-js. */
  #newMetadata(): GrpcMetadata {
    return new (this.#native.metadata.constructor as typeof GrpcMetadata)();
  }
}

type SingleRequestHandler = UnaryHandler<unknown, unknown> & ServerStreamHandler<unknown, unknown>;
type StreamingRequestHandler = ClientStreamHandler<unknown, unknown> & BidiHandler<unknown, unknown>;

const messagePrefixBytes = 5;

function firstValue(metadata: GrpcMetadata, name: string): string | undefined {
  const [value] = metadata.get(name);
  return typeof value === 'object' ? value.toString('base64') : value;
}

/** Returns the last common name of the verified client certificate, as Go does. */
function commonNameOf(native: NativeCall): string | undefined {
  // Before 1.14, grpc-js does not expose certificates, so its callers are anonymous.
  const names = native.getAuthContext?.().sslPeerCertificate?.subject?.CN;
  return [names].flat().at(-1);
}

function nativeError({ code, message }: RpcStatus, metadata: GrpcMetadata | undefined): Partial<StatusObject> {
  // grpc-js throws on unpaired surrogates, which a round trip through UTF-8 replaces.
  const details = Buffer.from(message).toString();
  return { code: code as number, details, ...(metadata && { metadata }) };
}
