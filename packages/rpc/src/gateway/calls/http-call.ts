/**
 * What all calls over HTTP have in common: who calls, until when, and that the service hears of it
 * when the client goes away.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Clock, Logger, Timer } from '@quorate/base';
import { JsonError, type MessageReader, Status } from '@quorate/proto';
import { cancelCall, listenForCancel } from '../../cancelling.ts';
import { type RpcStatus, StatusError, toStatus } from '../../error-status.ts';
import { type HttpRequest, type HttpResponse, peerOf } from '../../http.ts';
import type { Metadata, ServerCall, ServiceMethod } from '../../service.ts';
import { parseTimeoutMs } from '../../timeout.ts';

/** Settings and services shared by all calls of a gateway. */
export interface CallContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly reader: MessageReader;
  /** Largest request message, encoded. */
  readonly receiveBytesMax: number;
}

/** One request with where it is answered. */
export interface Exchange {
  readonly method: ServiceMethod;
  readonly request: HttpRequest;
  readonly response: HttpResponse;
  /** Reads the request of a call that has one only. */
  readonly readText: (request: HttpRequest, context: CallContext) => Promise<string>;
}

export abstract class HttpCall implements ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  protected readonly method: ServiceMethod;
  protected readonly request: HttpRequest;
  protected readonly response: HttpResponse;
  protected readonly context: CallContext;
  #isOver = false;
  #deadline: Timer | undefined;

  /** Throws StatusError when the request's headers are wrong. */
  constructor({ method, request, response }: Exchange, context: CallContext) {
    this.path = method.path;
    this.metadata = metadataOf(request.headers);
    this.timeoutMs = timeoutOf(request.headers);
    this.method = method;
    this.request = request;
    this.response = response;
    this.context = context;
    response.on('close', () => this.#cancel());
    // 'close' follows.
    response.on('error', () => {});
    request.on('error', () => {});
    if (this.timeoutMs === undefined) return;
    const late = new StatusError(Status.DEADLINE_EXCEEDED, 'context deadline exceeded');
    this.#deadline = context.clock.after(this.timeoutMs, () => this.abort(late));
  }

  get peer(): string {
    return peerOf(this.request.socket);
  }

  /**
   * None, as in etcd: a browser shows its user's certificate for every page that sends a request,
   * so it does not identify the caller. A token does.
   */
  get commonName(): undefined {
    return undefined;
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  /** The answer has no place for metadata. */
  setHeader(): void {}
  setTrailer(): void {}

  fail(error: unknown): void {
    if (!this.finish()) return;
    const asAnswer = error instanceof JsonError ? new StatusError(Status.INVALID_ARGUMENT, error.message) : error;
    this.answerError(toStatus(asAnswer, this.path, this.context.logger));
  }

  /** Ends the call with an error that its service does not know of. */
  abort(error: unknown): void {
    if (this.#isOver) return;
    this.fail(error);
    cancelCall(this);
  }

  protected abstract answerError(status: RpcStatus): void;

  protected get isOver(): boolean {
    return this.#isOver;
  }

  /** The service has ended the call; false when it was over before. */
  protected finish(): boolean {
    if (this.#isOver) return false;
    this.#isOver = true;
    this.#deadline?.cancel();
    return true;
  }

  #cancel(): void {
    if (this.finish()) cancelCall(this);
  }
}

/**
 * `Authorization` and what comes as `Grpc-Metadata-<name>` under their own names, other headers as
 * `grpcgateway-<name>`, as etcd's gateway passes them on.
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
