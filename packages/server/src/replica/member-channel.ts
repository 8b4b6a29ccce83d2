/**
 * A channel to a member in the same process. Calls run with the permissions of the embedding
 * application, and otherwise behave as they do over a network, so that a handle can move between
 * the two.
 */
import { type Clock, Fifo, type Logger, type Timer } from '@quorate/base';
import { RpcError } from '@quorate/client';
import { type Attempt, type BidiStream, type Channel, deadlineError, ReadAhead } from '@quorate/client/internal';
import { type AnyMethod, identifiedMethods, kvService, leaseService, Status } from '@quorate/proto';
import {
  type BidiHandler,
  cancelCall,
  listenForCancel,
  type Metadata,
  type Reply,
  RequestQueue,
  type ServerCall,
  type ServerStream,
  type ServerStreamHandler,
  type ServiceMethod,
  StatusError,
  toStatus,
  type UnaryHandler,
} from '@quorate/rpc';
import { OwnMetadata } from '../auth/access.ts';
import { endpoint } from '../services/local-call.ts';

/** Maximum writes in flight. A member rejects proposals when it is 5,000 entries behind. */
export const writesInFlightMax = 4_000;

/** Paths of the writes that block only on the member, unlike lock and election calls. */
export const queuedWrites: ReadonlySet<string> = new Set(
  [kvService, leaseService]
    .flatMap(({ methods }): AnyMethod[] => Object.values(methods))
    .filter(({ effect, requestStream }) => effect !== 'read' && !requestStream)
    .concat([...identifiedMethods.values()])
    .map(({ path }) => path),
);

export interface MemberChannelOptions {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** State that the calls of one channel share. */
interface Context extends MemberChannelOptions {
  readonly open: Set<ChannelCall>;
}

/** Submits calls in order, with at most {@link writesInFlightMax} writes in flight. */
export class MemberChannel implements Channel {
  readonly #methods: ReadonlyMap<string, ServiceMethod>;
  readonly #context: Context;
  /** Starts the writes that are waiting for their turn. Their callers hold the memory anyway. */
  readonly #queued = new Fifo<() => void>();
  #writesInFlight = 0;
  #isStopped = false;

  constructor(methods: readonly ServiceMethod[], { clock, logger }: MemberChannelOptions) {
    this.#methods = new Map(methods.map((method) => [method.path, method]));
    this.#context = { clock, logger, open: new Set() };
  }

  get isConnected(): boolean {
    return !this.#isStopped;
  }

  connect(): Promise<void> {
    return Promise.resolve();
  }

  unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    const call = new UnaryCall(this.#context, path, attempt);
    const start = (): void =>
      this.#start<UnaryHandler<unknown, unknown>>(call, (handler, method) =>
        handler(method.request.decode(request), call, call),
      );
    if (!queuedWrites.has(path)) start();
    else if (this.#writesInFlight < writesInFlightMax) this.#write(call.response, start);
    else this.#queued.push(() => this.#write(call.response, start));
    return call.response;
  }

  serverStream(path: string, request: Buffer, attempt: Attempt): AsyncIterable<Buffer> {
    const call = new StreamCall(this.#context, path, attempt);
    this.#start<ServerStreamHandler<unknown, unknown>>(call, (handler, method) =>
      handler(method.request.decode(request), call, call),
    );
    return call.responses;
  }

  bidiStream(path: string, attempt: Attempt): BidiStream {
    const call = new StreamCall(this.#context, path, attempt);
    const requests = new RequestQueue<unknown>(() => call.isOver);
    this.#start<BidiHandler<unknown, unknown>>(call, (handler) => handler(requests, call, call));
    return {
      responses: call.responses,
      send: (request) => {
        if (!call.isOver) call.run((method) => requests.push(method.request.decode(request)));
      },
      end: () => requests.end(),
      cancel: () => call.leave(),
    };
  }

  /** Does nothing, because the channel lives as long as the member. See {@link stop}. */
  close(): void {}

  /** Fails all current and future calls with UNAVAILABLE. */
  stop(): void {
    this.#isStopped = true;
    for (const call of [...this.#context.open]) call.abort(stopped(true));
  }

  #start<Handler>(call: ChannelCall, run: (handler: Handler, method: ServiceMethod) => void): void {
    if (call.isOver) return;
    call.method = this.#methods.get(call.path);
    if (call.signal?.aborted === true) call.abort(call.signal.reason);
    else if (this.#isStopped) call.abort(stopped(false));
    else if (call.method === undefined) call.fail(new StatusError(Status.UNIMPLEMENTED, `no method ${call.path}`));
    else call.run((method) => run(method.handler as Handler, method));
  }

  #write(response: Promise<Buffer>, start: () => void): void {
    this.#writesInFlight++;
    response.then(this.#written, this.#written);
    start();
  }

  readonly #written = (): void => {
    this.#writesInFlight--;
    this.#queued.shift()?.();
  };
}

/** The member's side of a call. */
abstract class ChannelCall implements ServerCall {
  readonly path: string;
  readonly peer = endpoint;
  readonly commonName = undefined;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  readonly signal: AbortSignal | undefined;
  /** Undefined until the call has started. */
  method: ServiceMethod | undefined;
  isOver = false;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  private readonly context: Context;
  private readonly deadline: Timer | undefined;

  constructor(context: Context, path: string, { metadata, timeoutMs, signal }: Attempt) {
    this.context = context;
    this.path = path;
    this.metadata = new OwnMetadata(metadata);
    this.timeoutMs = timeoutMs;
    this.signal = signal;
    if (timeoutMs !== undefined)
      this.deadline = context.clock.after(timeoutMs, () => this.abort(deadlineError({ endpoint, sent: true })));
    signal?.addEventListener('abort', this);
    context.open.add(this);
  }

  /** Handles the abort event of the caller's signal. */
  handleEvent(): void {
    this.abort(this.signal?.reason);
  }

  /** Runs handler code, and cancels the call if it throws. */
  run(step: (method: ServiceMethod) => void): void {
    try {
      step(this.method!);
    } catch (error) {
      this.fail(error);
      cancelCall(this);
    }
  }

  /** Fails the call with `error` and cancels the handler. */
  abort(error: unknown): void {
    if (!this.finish()) return;
    this.reject(error);
    cancelCall(this);
  }

  fail(error: unknown): void {
    const { code: status, message: details } = toStatus(error, this.path, this.context.logger);
    if (this.finish()) this.reject(new RpcError({ status, details, endpoint, sent: true }));
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  setHeader(): void {}

  setTrailer(): void {}

  protected abstract reject(error: unknown): void;

  /** Releases the call's resources. Returns false if it had already finished. */
  protected finish(): boolean {
    if (this.isOver) return false;
    this.isOver = true;
    this.deadline?.cancel();
    this.signal?.removeEventListener('abort', this);
    this.context.open.delete(this);
    return true;
  }
}

class UnaryCall extends ChannelCall implements Reply<unknown> {
  private resolve!: (response: Buffer) => void;
  private rejectResponse!: (error: unknown) => void;
  readonly response = new Promise<Buffer>((resolve, reject) => {
    this.resolve = resolve;
    this.rejectResponse = reject;
  });

  ok(response: unknown): void {
    this.encoded(this.method!.response.encode(response));
  }

  encoded(bytes: Buffer): void {
    if (this.finish()) this.resolve(bytes);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.encoded(Buffer.concat(pieces));
  }

  protected reject(error: unknown): void {
    this.rejectResponse(error);
  }
}

class StreamCall extends ChannelCall implements ServerStream<unknown> {
  #isFull = false;
  #onDrain: (() => void) | undefined;
  readonly #flow = {
    pause: (): void => {
      this.#isFull = true;
    },
    resume: (): void => {
      if (!this.#isFull) return;
      this.#isFull = false;
      if (!this.isOver) this.#onDrain?.();
    },
    cancel: (): void => this.leave(),
  };
  readonly #unread = new ReadAhead(() => this.#flow);
  readonly responses = this.#unread.responses;

  get queuedBytes(): number {
    return this.#unread.waitingBytes;
  }

  /** Cancels the call for the caller, whose responses end without an error. */
  leave(): void {
    this.responses.drop();
    if (this.finish()) cancelCall(this);
  }

  send(response: unknown): boolean {
    return this.sendEncoded(this.method!.response.encode(response));
  }

  sendEncoded(bytes: Buffer): boolean {
    if (!this.isOver) this.#unread.push(bytes);
    return !this.#isFull;
  }

  onDrain(fn: () => void): void {
    this.#onDrain = fn;
  }

  sendHeaders(): void {}

  end(): void {
    if (this.finish()) this.responses.end();
  }

  protected reject(error: unknown): void {
    this.responses.fail(error);
  }
}

function stopped(sent: boolean): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details: 'the member has stopped', endpoint, sent });
}
