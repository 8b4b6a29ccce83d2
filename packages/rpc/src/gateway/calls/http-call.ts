/**
 * The base class of gateway calls. Handles metadata, deadlines and cancellation when the client
 * disconnects.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Clock, Logger, Timer } from '@quorate/base';
import { JsonError, type MessageReader, Status } from '@quorate/proto';
import type { Account, ByteBudget } from '../../byte-budget.ts';
import { CallCharge } from '../../call-charge.ts';
import { cancelCall, listenForCancel } from '../../cancellation.ts';
import { type RpcStatus, StatusError, toStatus } from '../../error-status.ts';
import { type HttpRequest, type HttpResponse, peerOf } from '../../http.ts';
import type { Metadata, ServerCall, ServiceMethod } from '../../service.ts';
import { parseTimeoutMs } from '../../timeout.ts';

/** Settings and services shared by all calls of a gateway. */
export interface CallContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly reader: MessageReader;
  /** Maximum size of an encoded request message. */
  readonly receiveBytesMax: number;
  readonly budget?: ByteBudget | undefined;
}

/** An HTTP request and its response. */
export interface Exchange {
  readonly method: ServiceMethod;
  readonly request: HttpRequest;
  readonly response: HttpResponse;
  /** Reads the body of a call that takes a single request. */
  readonly readText: (request: HttpRequest, context: CallContext) => Promise<string>;
}

export abstract class HttpCall implements ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  readonly charge: CallCharge | undefined;
  protected readonly method: ServiceMethod;
  protected readonly request: HttpRequest;
  protected readonly response: HttpResponse;
  protected readonly context: CallContext;
  #isOver = false;
  #deadline: Timer | undefined;

  /** Throws StatusError if the request headers are invalid. */
  constructor({ method, request, response }: Exchange, context: CallContext) {
    this.path = method.path;
    this.metadata = metadataOf(request.headers);
    this.timeoutMs = timeoutOf(request.headers);
    this.method = method;
    this.request = request;
    this.response = response;
    this.context = context;
    const { socket } = request;
    const progress = (): number => socket.bytesRead + socket.bytesWritten - socket.writableLength;
    this.charge = context.budget && new CallCharge(context.budget, { progress, evict: () => response.destroy() });
    response.on('close', () => this.#cancel());
    // The 'close' event follows and handles cleanup.
    response.on('error', () => {});
    request.on('error', () => {});
    if (this.timeoutMs === undefined) return;
    const late = new StatusError(Status.DEADLINE_EXCEEDED, 'context deadline exceeded');
    this.#deadline = context.clock.after(this.timeoutMs, () => this.abort(late));
  }

  get account(): Account | undefined {
    return this.charge?.account;
  }

  park(): void {
    this.charge?.park();
  }

  get peer(): string {
    return peerOf(this.request.socket);
  }

  /**
   * Always undefined, as in etcd. A browser presents its user's certificate on behalf of any page,
   * so only a token identifies the caller.
   */
  get commonName(): undefined {
    return undefined;
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  /** Does nothing, because gateway responses carry no metadata. */
  setHeader(): void {}
  setTrailer(): void {}

  fail(error: unknown): void {
    if (!this.finish()) return;
    const mapped = error instanceof JsonError ? new StatusError(Status.INVALID_ARGUMENT, error.message) : error;
    this.sendError(toStatus(mapped, this.path, this.context.logger));
  }

  /** Fails the call from outside its handler, and notifies the handler through cancellation. */
  abort(error: unknown): void {
    if (this.#isOver) return;
    this.fail(error);
    cancelCall(this);
  }

  protected abstract sendError(status: RpcStatus): void;

  protected get isOver(): boolean {
    return this.#isOver;
  }

  /** Marks the call as finished. Returns false if it already was. */
  protected finish(): boolean {
    if (this.#isOver) return false;
    this.#isOver = true;
    this.#deadline?.cancel();
    return true;
  }

  #cancel(): void {
    this.charge?.close();
    if (this.finish()) cancelCall(this);
  }
}

/**
 * Maps HTTP headers to metadata as etcd's gateway does. `Authorization` and `Grpc-Metadata-<name>`
 * keep their names, and other headers become `grpcgateway-<name>`.
 */
function metadataOf(headers: IncomingHttpHeaders): Metadata {
  const prefix = 'grpcgateway-';
  return {
    get: (name) => {
      const passedOn = name === 'authorization' ? headers.authorization : headers[`grpc-metadata-${name}`];
      const value = name.startsWith(prefix) ? headers[name.slice(prefix.length)] : passedOn;
      return Array.isArray(value) ? value[0] : value;
    },
  };
}

function timeoutOf(headers: IncomingHttpHeaders): number | undefined {
  const text = headers['grpc-timeout'];
  if (typeof text !== 'string') return undefined;
  const timeoutMs = parseTimeoutMs(text);
  if (timeoutMs !== undefined) return timeoutMs;
  throw new StatusError(Status.INVALID_ARGUMENT, `invalid grpc-timeout: ${text}`);
}
