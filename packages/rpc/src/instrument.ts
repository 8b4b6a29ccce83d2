/**
 * Wraps method handlers with metrics, guards that can reject calls, and keepers that can terminate
 * streams.
 */
import { type Clock, FatalError, type Meter } from '@quorate/base';
import { KvError, Status, type StatusCode } from '@quorate/proto';
import type { ResponseMemory } from './budget/call-memory.ts';
import { cancelCall, listenForCancel } from './calls/cancellation.ts';
import { statusCodeOf } from './error-status.ts';
import { MethodStats } from './method-stats.ts';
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
} from './service.ts';

/**
 * Runs before the handler, and returns an error to reject the call. `request` is undefined if the
 * client streams.
 */
export type CallGuard = (call: ServerCall, method: ServiceMethod, request: unknown) => KvError | undefined;

/** Can terminate active streaming calls from outside their handlers. */
export interface StreamKeeper {
  /** Starts tracking a stream and returns a cleanup function, or undefined to ignore the stream. */
  keep(call: ServerCall, end: (error: KvError) => void): (() => void) | undefined;
}

export interface InstrumentOptions {
  readonly meter: Meter;
  /** Guards run in order, and the first error rejects the call. */
  readonly guards: readonly CallGuard[];
  readonly keepers: readonly StreamKeeper[];
  /** Set with `--metrics=extensive` to record call latency in `grpc_server_handling_seconds`. */
  readonly handlingClock?: Clock;
  /**
   * Receives a FatalError that a handler fails with, and the call then fails with UNAVAILABLE.
   * Without it, the transport rethrows the error.
   */
  readonly onFatal?: (error: FatalError) => void;
}

type InstrumentedMethod = ServiceMethod & { readonly stats: Pick<MethodStats, 'countCached'> };

/** Returns `methods` with their handlers wrapped in guards, keepers and metrics. */
export function instrument(methods: readonly ServiceMethod[], options: InstrumentOptions): InstrumentedMethod[] {
  return methods.map((method) => {
    const stats = new MethodStats(method, options.meter, options.handlingClock);
    return method.kind === 'unary'
      ? { ...method, stats, handler: unary(method, stats, options) }
      : { ...streaming(method, stats, options), stats };
  });
}

function unary(
  method: ServiceMethod,
  stats: MethodStats,
  { guards, onFatal }: InstrumentOptions,
): UnaryHandler<unknown, unknown> {
  const handler = method.handler as UnaryHandler<unknown, unknown>;
  return (request, call, reply) => {
    const observed = new ObservedReply(stats, reply, onFatal);
    const rejection = firstRejection(guards, call, method, request);
    if (rejection !== undefined) {
      observed.fail(rejection);
      return;
    }
    try {
      handler(request, call, observed);
    } catch (error) {
      observed.fail(error);
    }
  };
}

function streaming(method: ServiceMethod, stats: MethodStats, options: InstrumentOptions): ServiceMethod {
  const context = { stats, method, options };
  switch (method.kind) {
    case 'unary':
      return method;
    case 'serverStream': {
      const inner = method.handler as ServerStreamHandler<unknown, unknown>;
      const handler: ServerStreamHandler<unknown, unknown> = (request, call, stream) => {
        stats.received.add();
        new ObservedStream(context, call, stream, undefined).run(request, (self) => inner(request, self, self));
      };
      return { ...method, handler };
    }
    case 'clientStream': {
      const inner = method.handler as ClientStreamHandler<unknown, unknown>;
      const handler: ClientStreamHandler<unknown, unknown> = (requests, call, reply) =>
        new ObservedStream(context, call, reply, requests).run(undefined, (self) => inner(self, self, self));
      return { ...method, handler };
    }
    case 'bidi': {
      const inner = method.handler as BidiHandler<unknown, unknown>;
      const handler: BidiHandler<unknown, unknown> = (requests, call, stream) =>
        new ObservedStream(context, call, stream, requests).run(undefined, (self) => inner(self, self, self));
      return { ...method, handler };
    }
  }
}

function firstRejection(
  guards: readonly CallGuard[],
  call: ServerCall,
  method: ServiceMethod,
  request: unknown,
): KvError | undefined {
  for (const guard of guards) {
    const rejection = guard(call, method, request);
    if (rejection !== undefined) return rejection;
  }
  return undefined;
}

/** Reports a FatalError, and returns the error for the caller. */
function withoutFatal(error: unknown, onFatal: InstrumentOptions['onFatal']): unknown {
  if (onFatal === undefined || !(error instanceof FatalError)) return error;
  onFatal(error);
  return new KvError('stopped');
}

/**
 * Either a Reply or a ServerStream, depending on the method type. A handler uses only the matching
 * half.
 */
type Out = Reply<unknown> & ServerStream<unknown>;

/**
 * Records the metrics of a unary call. Uses `private` because `#` fields slow down construction.
 */
class ObservedReply implements Reply<unknown> {
  private readonly stats: MethodStats;
  private readonly reply: Reply<unknown>;
  private readonly onFatal: InstrumentOptions['onFatal'];
  private readonly beganMs: number;

  constructor(stats: MethodStats, reply: Reply<unknown>, onFatal: InstrumentOptions['onFatal']) {
    this.stats = stats;
    this.reply = reply;
    this.onFatal = onFatal;
    this.beganMs = stats.begin();
    stats.received.add();
  }

  get takesMessages(): boolean {
    return this.reply.takesMessages === true;
  }

  ok(response: unknown): void {
    this.stats.sent.add();
    this.stats.end(Status.OK, this.beganMs);
    this.reply.ok(response);
  }

  encoded(bytes: Buffer): void {
    this.stats.sent.add();
    this.stats.end(Status.OK, this.beganMs);
    this.reply.encoded(bytes);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.stats.sent.add();
    this.stats.end(Status.OK, this.beganMs);
    this.reply.pieces(pieces);
  }

  fail(error: unknown): void {
    const reason = withoutFatal(error, this.onFatal);
    this.stats.end(statusCodeOf(reason), this.beganMs);
    this.reply.fail(reason);
  }
}

interface StreamContext {
  readonly stats: MethodStats;
  readonly method: ServiceMethod;
  readonly options: InstrumentOptions;
}

/** Wraps a streaming call to apply guards and keepers and record metrics. */
class ObservedStream implements ServerCall, Reply<unknown>, ServerStream<unknown>, ClientStream<unknown> {
  readonly path: string;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  readonly #context: StreamContext;
  readonly #call: ServerCall;
  readonly #out: Out;
  readonly #requests: ClientStream<unknown> | undefined;
  readonly #beganMs: number;
  readonly #releases: (() => void)[] = [];
  #over = false;

  constructor(
    context: StreamContext,
    call: ServerCall,
    out: Reply<unknown> | ServerStream<unknown>,
    requests: ClientStream<unknown> | undefined,
  ) {
    this.path = call.path;
    this.#context = context;
    this.#call = call;
    this.#out = out as Out;
    this.#requests = requests;
    this.#beganMs = context.stats.begin();
  }

  run(request: unknown, step: (self: ObservedStream) => void): void {
    const { method, options } = this.#context;
    const rejection = firstRejection(options.guards, this.#call, method, request);
    if (rejection !== undefined) {
      this.fail(rejection);
      return;
    }
    this.#call.onCancel(() => {
      if (this.#close(Status.CANCELLED)) cancelCall(this);
    });
    for (const keeper of options.keepers) {
      const release = keeper.keep(this.#call, (error) => this.#abort(error));
      if (release !== undefined) this.#releases.push(release);
    }
    this.#try(() => step(this));
  }

  get metadata(): Metadata {
    return this.#call.metadata;
  }
  get peer(): string {
    return this.#call.peer;
  }

  get commonName(): string | undefined {
    return this.#call.commonName;
  }
  get timeoutMs(): number | undefined {
    return this.#call.timeoutMs;
  }
  get memory(): ResponseMemory | undefined {
    return this.#call.memory;
  }
  get queuedBytes(): number {
    return this.#out.queuedBytes;
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }
  setHeader(name: string, value: string): void {
    this.#call.setHeader(name, value);
  }
  setTrailer(name: string, value: string): void {
    this.#call.setTrailer(name, value);
  }

  ok(response: unknown): void {
    this.#context.stats.sent.add();
    this.#close(Status.OK);
    this.#out.ok(response);
  }
  encoded(bytes: Buffer): void {
    this.#context.stats.sent.add();
    this.#close(Status.OK);
    this.#out.encoded(bytes);
  }
  pieces(pieces: readonly Buffer[]): void {
    this.#context.stats.sent.add();
    this.#close(Status.OK);
    this.#out.pieces(pieces);
  }
  send(response: unknown): boolean {
    if (this.#over) return false;
    this.#context.stats.sent.add();
    return this.#out.send(response);
  }
  sendEncoded(bytes: Buffer): boolean {
    if (this.#over) return false;
    this.#context.stats.sent.add();
    return this.#out.sendEncoded(bytes);
  }
  sendHeaders(): void {
    this.#out.sendHeaders();
  }
  onDrain(fn: () => void): void {
    this.#out.onDrain(() => this.#try(fn));
  }
  end(): void {
    this.#close(Status.OK);
    if (!this.#isAborted) this.#out.end();
  }
  fail(error: unknown): void {
    const reason = withoutFatal(error, this.#context.options.onFatal);
    this.#close(statusCodeOf(reason));
    if (!this.#isAborted) this.#out.fail(reason);
  }

  /** Whether the call was failed from outside its handler. The transport would report the handler's status as a second one. */
  get #isAborted(): boolean {
    return this.cancelled && !this.#call.cancelled;
  }

  onMessage(fn: (request: unknown) => void): void {
    this.#requests?.onMessage((request) => {
      if (this.#over) return;
      this.#context.stats.received.add();
      this.#try(() => fn(request));
    });
  }
  onEnd(fn: () => void): void {
    this.#requests?.onEnd(() => this.#try(fn));
  }
  pause(): void {
    this.#requests?.pause();
  }
  resume(): void {
    this.#requests?.resume();
  }

  #try(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.#abort(error);
    }
  }

  /** Fails the call from outside its handler, and notifies the handler through cancellation. */
  #abort(error: unknown): void {
    if (this.#over) return;
    this.fail(error);
    cancelCall(this);
  }

  /**
   * Records the final status and releases the keepers. Returns false if the call was already
   * closed.
   */
  #close(code: StatusCode): boolean {
    if (this.#over) return false;
    this.#over = true;
    this.#context.stats.end(code, this.#beganMs);
    for (const release of this.#releases) release();
    return true;
  }
}
