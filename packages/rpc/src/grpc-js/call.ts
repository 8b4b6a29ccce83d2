/**
 * Presents a grpc-js server call to a handler. grpc-js does the framing and decompression,
 * and passes encoded messages in both directions.
 */
import type { Metadata as GrpcMetadata, ServerDuplexStream, StatusObject, sendUnaryData } from '@grpc/grpc-js';
import { Status } from '@quorate/proto';
import { CallGroup } from '../calls/call-group.ts';
import { ServedCall } from '../calls/served-call.ts';
import {
  messageBytesLimit,
  messageTooLong,
  type RpcStatus,
  StatusError,
  tooLargeText,
  totalBytes,
} from '../error-status.ts';
import { streamQueueBytesMax } from '../h2/stream.ts';
import type { CallSettings } from '../server-options.ts';
import type { ClientStream, Reply, ServerStream, ServiceMethod } from '../service.ts';

/** A call object of grpc-js. The method's kind determines which of these members it has. */
export type NativeCall = ServerDuplexStream<Buffer, Buffer> & { readonly request?: Buffer };

/** Returns whether the call is from a version of grpc-js before 1.14. */
export function isLegacy(native: NativeCall): boolean {
  return native.getAuthContext === undefined;
}

const ignore = (): void => {};

export class GrpcJsCall extends ServedCall implements Reply<unknown>, ServerStream<unknown>, ClientStream<unknown> {
  readonly peer: string;
  queuedBytes = 0;
  /** Called when the call gets its final status. */
  onFinish: () => void = ignore;
  readonly #native: NativeCall;
  /** Completes a call with a single response. Undefined if the response is a stream. */
  readonly #respond: sendUnaryData<Buffer> | undefined;
  readonly #options: CallSettings;
  /** Number of messages that grpc-js has written. */
  #writtenCount = 0;
  #identity: { readonly commonName: string | undefined } | undefined;
  #headers: GrpcMetadata | undefined;
  #trailers: GrpcMetadata | undefined;
  #headersSent = false;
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
    const deadlineMs = Number(native.getDeadline());
    const timeoutMs = Number.isFinite(deadlineMs) ? Math.max(0, deadlineMs - options.clock.wallMs()) : undefined;
    // grpc-js does not expose its connections, so each call is a separate group.
    super(new CallGroup(options), method, { get: (name) => firstValue(native.metadata, name) }, timeoutMs);
    this.peer = native.getPeer();
    this.#native = native;
    this.#respond = respond;
    this.#options = options;
  }

  /** Runs the handler. grpc-js can neither hold back a request nor discard a response. */
  begin(): void {
    const { kind } = this.method;
    const native = this.#native;
    if (kind === 'unary' || kind === 'serverStream') {
      this.guard(() => {
        this.reserved?.acceptRequest(native.request!.length);
        this.run(this.#decode(native.request!));
      });
      return;
    }
    native.on('data', (bytes: Buffer) => this.guard(() => this.#messageListener(this.#decode(bytes))));
    native.on('end', () => this.guard(this.#endListener));
    this.run(this);
  }

  // ---- call

  /** Connections to different ports can have the same remote address. Their writes then share one order. */
  override get connection(): string {
    return this.peer;
  }

  override clientProgress(): number {
    return this.#writtenCount;
  }

  /** Read on first use, because grpc-js parses the certificate each time. */
  get commonName(): string | undefined {
    this.#identity ??= { commonName: commonNameOf(this.#native) };
    return this.#identity.commonName;
  }

  override setHeader(name: string, value: string): void {
    this.#headers = this.#withField(this.#headers, name, value);
  }

  override setTrailer(name: string, value: string): void {
    this.#trailers = this.#withField(this.#trailers, name, value);
  }

  // ---- reply

  ok(response: unknown): void {
    const bytes = this.encode(response);
    if (bytes !== undefined) this.encoded(bytes);
  }

  encoded(bytes: Buffer): void {
    if (!this.respond()) return;
    this.#options.bytesSent?.add(bytes.length);
    this.reserved?.sent(bytes.length);
    this.#finish();
    this.#respond?.(null, bytes, this.#trailers);
  }

  pieces(pieces: readonly Buffer[]): void {
    const sizeBytes = totalBytes(pieces);
    if (sizeBytes > messageBytesLimit) this.fail(messageTooLong(sizeBytes));
    else this.encoded(Buffer.concat(pieces, sizeBytes));
  }

  protected sendError(status: RpcStatus): void {
    this.#finish();
    const failure = nativeError(status, this.#trailers);
    if (this.#respond === undefined) this.#native.emit('error', failure);
    else this.#respond(failure);
  }

  // ---- response stream

  send(response: unknown): boolean {
    const bytes = this.encode(response);
    return bytes !== undefined && this.sendEncoded(bytes);
  }

  sendEncoded(bytes: Buffer): boolean {
    if (this.isOver) return false;
    this.sendHeaders();
    this.#options.bytesSent?.add(bytes.length);
    // The stream's own high-water mark counts messages, however large they are.
    const sizeBytes = bytes.length + messagePrefixBytes;
    this.queuedBytes += sizeBytes;
    this.reserved?.sent(this.queuedBytes);
    this.#native.write(bytes, () => this.#written(sizeBytes));
    if (this.queuedBytes <= streamQueueBytesMax) return true;
    this.#blocked = true;
    return false;
  }

  onDrain(fn: () => void): void {
    this.#drainListener = fn;
  }

  sendHeaders(): void {
    if (!this.isOver) this.#flushHeaders();
  }

  end(): void {
    if (!this.respond()) return;
    this.#finish();
    this.#native.end(this.#trailers);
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

  #decode(bytes: Buffer): unknown {
    const { receiveBytesMax, bytesReceived } = this.#options;
    if (bytes.length > receiveBytesMax) {
      throw new StatusError(Status.RESOURCE_EXHAUSTED, tooLargeText(bytes.length, receiveBytesMax));
    }
    bytesReceived?.add(bytes.length);
    return this.method.request.decode(bytes);
  }

  #written(sizeBytes: number): void {
    this.queuedBytes -= sizeBytes;
    this.#writtenCount++;
    this.reserved?.setUnsent(this.queuedBytes);
    if (!this.#blocked || this.queuedBytes > streamQueueBytesMax / 2) return;
    this.#blocked = false;
    this.guard(this.#drainListener);
  }

  #flushHeaders(): void {
    if (this.#headersSent) return;
    this.#headersSent = true;
    this.#native.sendMetadata(this.#headers ?? this.#newMetadata());
  }

  /** Prepares to send the final status. */
  #finish(): void {
    if (this.#headers !== undefined) this.#flushHeaders();
    this.onFinish();
    // An old version may never report that the response has been sent.
    if (isLegacy(this.#native)) this.close();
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
