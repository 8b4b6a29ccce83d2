/**
 * Faults of single calls, injected between the recipes and the client's retries. The client hides
 * most connection faults, and an outage that it cannot hide outlasts every lease. Here one call
 * fails, repeats or is overtaken while all others go on, in any topology.
 */
import { type Clock, type Random, sleep, unlessAborted } from '@quorate/base';
import { type CallOptions, ClosedError, KvError, RpcError, StatusCode } from '@quorate/client';
import { type BidiCall, type Caller, deadlineError, isRead, within } from '@quorate/client/internal';
import { type MethodInfo, type RequestOp, services, type TxnRequest } from '@quorate/proto';
import { txnCost } from '@quorate/quota';
import { chance, logUniform, pick } from '../cluster/random.ts';

export interface CallFaultRates {
  /** Share of all calls that get a fault. */
  readonly percent: number;
  /** Added for the first call of each kind. The nth call of that kind gets 1/n of it. */
  readonly rarePercent: number;
  /** Share of the writes that lose their response, which is the hardest fault to recover from. */
  readonly lostPercent: number;
}

export interface CallFaultOptions {
  readonly random: Random;
  readonly rates: CallFaultRates;
  /** Returns false once the faults have ended, which also ends the delays in progress. */
  isActive(): boolean;
  log(text: string): void;
}

/** The process whose calls are affected. */
export interface CallFaultTarget {
  readonly id: string;
  readonly clock: Clock;
  drawDelayMs(maxMs: number): number;
}

type AnyUnary<Request, Response> = MethodInfo<Request, Response, boolean, boolean>;

const delays = ['is sent late', 'returns late'] as const;
const failures = ['is not sent', 'is lost', 'loses its response', 'arrives after it has failed'] as const;
const repeats = ['is applied twice', 'is applied again later'] as const;
type Fault = (typeof delays | typeof failures | typeof repeats)[number];

const delayMsMax = 2_500;
/** Interval at which a delay checks whether it must end early. */
const delayStepMs = 200;
/** After a fault, this many calls of the process are more likely to get one, during its recovery. */
const followUpCalls = 3;
const followUpPercent = 15;
const percentMax = 35;
const requestPercent = 50;
/** A read with at least this limit is one page of a scan, which continues while the response has `more`. */
const pageKeysMin = 500;

export function drawCallFaultRates(random: Random): CallFaultRates {
  const percent = pick(random, [0, 0, 3, 10]);
  return { percent, rarePercent: pick(random, [0, 30, 100]), lostPercent: pick(random, [0, 0, 10, 25]) };
}

export class CallFaults {
  /** Rejects these processes' puts and lease grants as a full store does, without affecting other workloads. */
  isFull = false;
  readonly #options: CallFaultOptions;
  /** Number of calls so far, by kind. */
  readonly #counts = new Map<string, number>();
  readonly #followUps = new Map<CallFaultTarget, number>();
  readonly #failures = new Map<string, number>();
  #waiters: (() => void)[] = [];

  constructor(options: CallFaultOptions) {
    this.#options = options;
  }

  /** Returns how many calls of a process were made to fail. */
  failuresOf(id: string): number {
    return this.#failures.get(id) ?? 0;
  }

  /** Resolves when any process starts its next unary call. */
  nextCall(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  wrap(caller: Caller, target: CallFaultTarget): Caller {
    const { clock, turns, sharedLeases } = caller;
    return {
      clock,
      ...(turns && { turns }),
      ...(sharedLeases && { sharedLeases }),
      get endpoints() {
        return caller.endpoints;
      },
      get isInProcess() {
        return caller.isInProcess === true;
      },
      get acceptsLargeResponses() {
        return caller.acceptsLargeResponses === true;
      },
      readLocally: (read, options, prefix) =>
        this.#hidesStore(caller) ? undefined : caller.readLocally?.(read, options, prefix),
      unary: (method, request, options) => this.#unary(caller, target, method, this.#shortenPage(request), options),
      serverStream: (method, request, options) => caller.serverStream(method, request, options),
      bidiStream: async (method, options) => {
        const call = await caller.bidiStream(method, options);
        return method.path === services.watch.methods.watch.path ? this.#watch(call, target, options) : call;
      },
    };
  }

  /** Turns some local reads into requests, which alone can get a fault. */
  #hidesStore(caller: Caller): boolean {
    return caller.isInProcess === true && this.#options.isActive() && chance(this.#options.random, requestPercent);
  }

  /** Makes a few keys span several pages, so that writes can fall between them. */
  #shortenPage<Request>(request: Partial<Request>): Partial<Request> {
    const { random, rates, isActive } = this.#options;
    const isPage = ((request as { limit?: number }).limit ?? 0) >= pageKeysMin;
    if (!isPage || !isActive() || !chance(random, 0.8 * rates.rarePercent)) return request;
    return { ...request, limit: logUniform(random, 1, 8) };
  }

  #unary<Request, Response>(
    caller: Caller,
    target: CallFaultTarget,
    method: AnyUnary<Request, Response>,
    request: Partial<Request>,
    options: CallOptions = {},
  ): Promise<Response> {
    for (const resolve of this.#waiters.splice(0)) resolve();
    if (this.isFull && needsSpace(method, method.request.create(request)))
      return Promise.reject(new KvError('noSpace'));
    const { timeoutMs, signal } = options;
    const fault = this.#drawFault(target, method, request, options);
    if (fault === undefined) return caller.unary(method, request, options);
    // The caller may reuse its buffers.
    const copy = method.request.decode(method.request.encode(method.request.create(request)));
    this.#options.log(`a ${method.path.slice(1)} call of ${target.id} ${fault}`);
    const isRepeated = (repeats as readonly Fault[]).includes(fault);
    const send = (call: CallOptions): Promise<Response> =>
      caller.unary(method, copy, call).catch((error: unknown) => Promise.reject(isRepeated ? asSent(error) : error));
    const task = this.#inject(fault, target, options, send);
    task.catch(() => {});
    return within({ clock: target.clock }, { timeoutMs, signal }, (limit) => unlessAborted(task, limit));
  }

  #drawFault<Request, Response>(
    target: CallFaultTarget,
    method: AnyUnary<Request, Response>,
    request: Partial<Request>,
    { timeoutMs, signal, retry }: CallOptions,
  ): Fault | undefined {
    const { random, rates, isActive } = this.#options;
    if (signal?.aborted === true || !isActive()) return undefined;
    // A call with an infinite timeout is retried until it succeeds.
    const mayFail = timeoutMs !== Number.POSITIVE_INFINITY;
    const isWrite = (): boolean => !isRead(method, method.request.create(request));
    if (this.#strikes(target, () => `${method.path} ${shapeOf(request)}`))
      return pick(random, [
        ...delays,
        ...(mayFail ? failures : []),
        ...(retry === 'always' && isWrite() ? repeats : []),
      ]);
    if (!mayFail || !chance(random, rates.lostPercent) || !isWrite()) return undefined;
    this.#followUps.set(target, followUpCalls);
    return 'loses its response';
  }

  async #inject<Response>(
    fault: Fault,
    target: CallFaultTarget,
    options: CallOptions,
    send: (options: CallOptions) => Promise<Response>,
  ): Promise<Response> {
    if (fault === 'arrives after it has failed' || fault === 'is applied again later') {
      this.#delay(target)
        .then(() => send({ retry: 'never', timeoutMs: 1_000 }))
        .catch(() => {});
    }
    if (fault === 'is sent late') await this.#delay(target);
    if (fault === 'is applied twice' || fault === 'loses its response') await send(options);
    if ((failures as readonly Fault[]).includes(fault)) {
      await (chance(this.#options.random, 30) ? this.#delay(target) : sleep(target.clock, 1));
      this.#failures.set(target.id, this.failuresOf(target.id) + 1);
      const sent = fault !== 'is not sent';
      const timesOut = options.timeoutMs !== undefined && chance(this.#options.random, 50);
      throw timesOut ? deadlineError({ endpoint: '', sent }) : unavailable(sent);
    }
    if (fault === 'is applied twice') await this.#delay(target);
    const response = await send(options);
    if (fault === 'returns late') await this.#delay(target);
    return response;
  }

  /** Makes a watch stream lag behind the other calls, or break instead of delivering a response. */
  #watch<Request, Response>(
    call: BidiCall<Request, Response>,
    target: CallFaultTarget,
    { signal }: CallOptions = {},
  ): BidiCall<Request, Response> {
    let isCanceled = false;
    const isOver = (): boolean => isCanceled || signal?.aborted === true;
    const disturb = async (): Promise<void> => {
      const breaks = chance(this.#options.random, 30);
      this.#options.log(`a watch stream of ${target.id} ${breaks ? 'breaks' : 'lags'}`);
      if (!breaks || chance(this.#options.random, 50)) await this.#delay(target, isOver);
      if (breaks && !isOver()) throw unavailable(true);
    };
    const strikes = (): boolean => this.#strikes(target, () => 'watch');
    async function* responses(): AsyncGenerator<Response, void, undefined> {
      for await (const response of call.responses) {
        if (strikes()) await disturb();
        if (!isOver()) yield response;
      }
    }
    const cancel = (failure?: unknown): void => {
      isCanceled = true;
      call.cancel(failure);
    };
    return { ...call, responses: responses(), cancel };
  }

  #strikes(target: CallFaultTarget, kindOf: () => string): boolean {
    const { random, rates, isActive } = this.#options;
    if (rates.percent + rates.rarePercent + rates.lostPercent === 0 || !isActive()) return false;
    const kind = kindOf();
    const count = (this.#counts.get(kind) ?? 0) + 1;
    this.#counts.set(kind, count);
    const followUps = this.#followUps.get(target) ?? 0;
    const percent = rates.percent + rates.rarePercent / count + (followUps > 0 ? followUpPercent : 0);
    const strikes = random.below(10_000) < 100 * Math.min(percent, percentMax);
    this.#followUps.set(target, strikes ? followUpCalls : followUps - 1);
    return strikes;
  }

  async #delay({ clock, drawDelayMs }: CallFaultTarget, isOver?: () => boolean): Promise<void> {
    const isActive = (): boolean => this.#options.isActive() && isOver?.() !== true;
    for (let leftMs = drawDelayMs(delayMsMax); leftMs > 0 && isActive(); leftMs -= delayStepMs)
      await sleep(clock, Math.min(leftMs, delayStepMs));
  }
}

function unavailable(sent: boolean): RpcError {
  return new RpcError({ status: StatusCode.UNAVAILABLE, details: 'injected failure', endpoint: '', sent });
}

/** One copy of a repeated call cannot promise that the other was not sent. */
function asSent(error: unknown): unknown {
  if (!(error instanceof RpcError) || error.sent) return error;
  const failure = { ...error, sent: true };
  return error instanceof ClosedError ? new ClosedError(failure) : new RpcError(failure);
}

/** Tells apart the steps of a recipe by their keys and operations, without IDs and batch sizes. */
function shapeOf(request: Partial<TxnRequest> & { readonly key?: Buffer }): string {
  const { key, compare = [], success = [] } = request;
  if (key !== undefined) return key.toString('latin1').replace(/[^/]*[^a-z/-][^/]*/g, '*');
  const shapeOfOp = ({ requestTxn, requestPut, requestRange }: RequestOp): string => {
    if (requestTxn !== undefined) return shapeOf(requestTxn);
    return requestPut ? 'put' : requestRange ? 'get' : 'delete';
  };
  return `${compare.length} (${[...new Set(success.map(shapeOfOp))]})`;
}

function needsSpace({ path }: { readonly path: string }, request: unknown): boolean {
  if (path === services.kv.methods.txn.path) return txnCost(request as TxnRequest) > 0;
  return path === services.kv.methods.put.path || path === services.lease.methods.leaseGrant.path;
}
