/**
 * Lets the client library call a member in the same process, with the same checks as network calls.
 */
import type { Clock } from '@quorate/base';
import { type CallOptions, ClosedError, RpcError } from '@quorate/client';
import {
  type BidiCall,
  type Caller,
  callNames,
  checkNames,
  deadlineError,
  SharedLeases,
  Turns,
} from '@quorate/client/internal';
import { type MethodInfo, Status } from '@quorate/proto';
import type { BidiHandler, ServerStreamHandler, ServiceMethod, UnaryHandler } from '@quorate/rpc';
import type { Credentials } from '../auth/access.ts';
import { endpoint, type LocalCall, LocalUnary, OpenCalls, type WriteAttempt } from './local-call.ts';
import { LocalStream } from './local-stream.ts';

type Bidi<Request, Response> = MethodInfo<Request, Response, true, true>;
type AnyUnary = UnaryHandler<unknown, unknown>;
type AnyServerStream = ServerStreamHandler<unknown, unknown>;
type AnyBidi = BidiHandler<unknown, unknown>;

export class LocalCaller implements Caller {
  readonly clock: Clock;
  readonly endpoints: readonly string[] = [endpoint];
  readonly turns: Turns = new Turns();
  readonly sharedLeases: SharedLeases;
  readonly #handlers: ReadonlyMap<string, ServiceMethod['handler']>;
  readonly #calls: OpenCalls;
  #ended: { readonly error: unknown } | undefined;

  /** Calls run with the permissions of `credentials`, or as root if there are none. */
  constructor(clock: Clock, methods: readonly ServiceMethod[], credentials?: Credentials) {
    this.clock = clock;
    this.sharedLeases = new SharedLeases(clock);
    this.#calls = new OpenCalls(credentials);
    this.#handlers = new Map(methods.map(({ path, handler }) => [path, handler]));
  }

  /**
   * Makes a unary call. Rejects with KvError, RpcError or the signal's reason. A canceled write may
   * still be applied.
   */
  unary<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options?: CallOptions,
    attempt?: WriteAttempt,
  ): Promise<Response> {
    if (method.requestStream) return this.#firstResponse(method as Bidi<Request, Response>, request, options);
    try {
      const handler = this.#begin<AnyUnary>(method.path, options);
      const call = new LocalUnary(this.#calls, method, options);
      call.attempt = attempt;
      if (options !== undefined) call.release = this.#limit(call, options);
      handler(method.request.create(request), call, call);
      return call.promise;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Makes a server-streaming call. Exiting the loop cancels it. */
  async *serverStream<Request, Response>(
    method: MethodInfo<Request, Response, false, true>,
    request: Partial<Request>,
    options: CallOptions = {},
  ): AsyncGenerator<Response, void, undefined> {
    const handler = this.#begin<AnyServerStream>(method.path, options);
    const call = this.#stream<Request, Response>(method, options);
    handler(method.request.create(request), call, call);
    yield* call.responses();
  }

  async bidiStream<Request, Response>(
    method: MethodInfo<Request, Response, true, true>,
    options: CallOptions = {},
  ): Promise<BidiCall<Request, Response>> {
    const handler = this.#begin<AnyBidi>(method.path, options);
    const call = this.#stream<Request, Response>(method, options);
    handler(call, call, call);
    return {
      endpoint,
      responses: call.responses(),
      send: (request) => call.request(method.request.create(request)),
      cancel: () => call.leave(),
    };
  }

  async #firstResponse<Request, Response>(
    method: Bidi<Request, Response>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response> {
    const call = await this.bidiStream(method, options);
    call.send(request);
    for await (const response of call.responses) return response;
    throw closed(true);
  }

  /**
   * Aborts streams and rejects new calls. Unary calls in flight are left for the member to finish.
   */
  close(): void {
    if (this.#ended !== undefined) return;
    this.#ended = { error: closed(false) };
    this.#calls.closedBy = closed(true);
    this.#calls.abortStreams(this.#calls.closedBy);
  }

  /** Aborts the calls that are still open after the member has stopped. */
  closed(): void {
    this.#calls.abort(this.#calls.closedBy);
  }

  /** Fails all current and future calls with `error`. */
  end(error: unknown): void {
    this.#ended = { error };
    this.#calls.abort(error);
  }

  /** Returns the method's handler, or throws if the call cannot start. */
  #begin<Handler>(path: string, options: CallOptions | undefined): Handler {
    if (this.#ended !== undefined) throw this.#ended.error;
    if (options !== undefined) checkNames('a call', options, callNames);
    options?.signal?.throwIfAborted();
    const handler = this.#handlers.get(path);
    if (handler !== undefined) return handler as Handler;
    throw new RpcError({ status: Status.UNIMPLEMENTED, details: `no method ${path}`, endpoint, sent: false });
  }

  #stream<Request, Response>(
    method: MethodInfo<Request, Response, boolean, true>,
    options: CallOptions,
  ): LocalStream<Request, Response> {
    const call = new LocalStream<Request, Response>(this.#calls, method, options);
    call.release = this.#limit(call, options);
    return call;
  }

  /** Aborts the call on its deadline or signal. Returns a cleanup function. */
  #limit(call: LocalCall, { signal, timeoutMs }: CallOptions): () => void {
    const onAbort = (): void => call.abort(signal?.reason);
    signal?.addEventListener('abort', onAbort, { once: true });
    const late = (): void => call.abort(deadlineError({ endpoint, sent: true }));
    const hasEnd = timeoutMs !== undefined && timeoutMs !== Number.POSITIVE_INFINITY;
    const timer = hasEnd ? this.clock.after(timeoutMs, late) : undefined;
    return () => {
      signal?.removeEventListener('abort', onAbort);
      timer?.cancel();
    };
  }
}

function closed(sent: boolean): ClosedError {
  return new ClosedError({ details: 'the member is closed', sent });
}
