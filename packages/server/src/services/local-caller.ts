/**
 * Lets the client library call a member in its own process, through the guards that calls from a
 * network go through.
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
import { endpoint, type LocalCall, LocalUnary, OpenCalls } from './local-call.ts';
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

  /** May do what the owner of `credentials` may; without them, everything. */
  constructor(clock: Clock, methods: readonly ServiceMethod[], credentials?: Credentials) {
    this.clock = clock;
    this.sharedLeases = new SharedLeases(clock);
    this.#calls = new OpenCalls(credentials);
    this.#handlers = new Map(methods.map(({ path, handler }) => [path, handler]));
  }

  /**
   * Rejects with KvError, RpcError, or the signal's reason; a write that was given up may still
   * happen.
   */
  unary<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response> {
    if (method.requestStream) return this.#firstAnswer(method as Bidi<Request, Response>, request, options);
    try {
      const handler = this.#begin<AnyUnary>(method.path, options);
      const call = new LocalUnary(this.#calls, method, options);
      if (options !== undefined) call.release = this.#limit(call, options);
      handler(method.request.create(request), call, call);
      return call.promise;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Leaving the loop ends the call. */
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

  async #firstAnswer<Request, Response>(
    method: Bidi<Request, Response>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response> {
    const call = await this.bidiStream(method, options);
    call.send(request);
    for await (const response of call.responses) return response;
    throw closed(true);
  }

  /** Ends streams, and refuses new calls; those under way are for the member to end. */
  close(): void {
    if (this.#ended !== undefined) return;
    this.#ended = { error: closed(false) };
    this.#calls.closedBy = closed(true);
    this.#calls.abortStreams(this.#calls.closedBy);
  }

  /** Ends what the member has left when it stopped. */
  closed(): void {
    this.#calls.abort(this.#calls.closedBy);
  }

  /** Ends all calls, running ones and later ones, with `error`. */
  end(error: unknown): void {
    this.#ended = { error };
    this.#calls.abort(error);
  }

  /** The method's handler. Throws what keeps a call from beginning. */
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

  /** Ends the call when its time is up or the signal says so. Returns what takes that back. */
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
