/**
 * A simulated client that sends puts, deletes, reads and compare-and-swaps for single keys, and
 * occasionally for their whole range, and records the results. Values are unique, so every effect
 * can be traced to its operation.
 */
import type { Random } from '@quorate/base';
import type { Call as AnyCall, CallResult } from '@quorate/checker';
import { compare, op } from '@quorate/client';
import { type MethodInfo, type ResponseHeader, services } from '@quorate/proto';
import { chance, logUniform, pick, pickWeighted } from '../cluster/random.ts';
import { isAmbiguous, type Result } from '../cluster/requests.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import type { WorkloadType } from './workload.ts';

export interface ClientOptions {
  readonly cluster: SimCluster;
  readonly random: Random;
  /** Whether it calls the leader, if there is one, instead of a random member. */
  readonly prefersLeader?: boolean;
  /** Whether to send a call now. Default: always. */
  readonly isActive?: () => boolean;
  readonly keyCount: number;
  /** Mean pause between two calls, in virtual milliseconds. */
  pauseMs: number;
}

type Call = Exclude<AnyCall, { kind: 'fill' }>;

const prefix = 'kv/';
const endOfAll = Buffer.from('kv0');
/** Clients with more keys than this never delete all of them at once. */
const fewKeys = 12;
const valueBytesMax = 1_500;
/**
 * Share of a quota that current values may fill. Compaction cannot free them, and the liveness
 * checks expect writes to succeed.
 */
const quotaFraction = 0.25;

/** Time after which a client sends its next call. A later response is still recorded. */
const responseTimeoutMs = 500;

export const kvWorkload: WorkloadType = {
  name: 'kv',
  start({ cluster, scheduler, random, faultsMs, tally }) {
    const count = 2 + random.below(5);
    // With many keys, most versions stay current, so they outlive compactions.
    const keyCount = chance(random, 35) ? logUniform(random, 2 * fewKeys, 200) : logUniform(random, 1, fewKeys);
    // The same number of calls is either spread evenly, or sent back to back in short bursts.
    const meanPauseMs = (count * faultsMs) / logUniform(random, 80, 400);
    const dutyCycle = pick(random, [1, 1, 0.2, 0.05]);
    const isActive = (): boolean => scheduler.nowMs % 700 < 700 * dutyCycle;
    const clients = Array.from({ length: count }, (_, i) => {
      const prefersLeader = chance(random, 25);
      const pauseMs = meanPauseMs * dutyCycle;
      return new Client(`c${i}`, { cluster, random, keyCount, prefersLeader, isActive, pauseMs });
    });
    for (const client of clients) client.start();
    let okBefore = 0;
    return {
      healed() {
        okBefore = cluster.history.okCount;
        // Few bugs are left to find without faults, and other workloads may take a long time.
        for (const client of clients) client.slowDown(500 * dutyCycle);
      },
      waitingFor: () => (cluster.history.okCount > okBefore + 3 ? undefined : 'key-value calls to succeed'),
      stop() {
        for (const client of clients) client.stop();
        tally('successful requests', cluster.history.okCount);
      },
    };
  },
};

export class Client {
  readonly #options: ClientOptions;
  readonly #weights: readonly (readonly [Call['kind'], number])[];
  readonly #name: string;
  readonly #largePercent: number;
  readonly #largeBytesMax: number;
  readonly #ambiguousWrite: MarkReached;
  readonly #staleRead: MarkReached;
  #calls = 0;
  #stopped = false;
  /** The last mod revision that this client saw for each key, so that its swaps can succeed. */
  readonly #seen = new Map<string, number>();

  constructor(name: string, options: ClientOptions) {
    this.#name = name;
    this.#options = options;
    const { sometimes } = options.cluster;
    this.#ambiguousWrite = sometimes.declare('kv: a write takes effect although it failed', 5);
    this.#staleRead = sometimes.declare('kv: a serializable read is stale', 10);
    this.#largePercent = pick(options.random, [0, 5, 5, 60]);
    const { quotaBackendBytes } = options.cluster.config;
    const budgetBytes = quotaBackendBytes > 0 ? quotaFraction * quotaBackendBytes : Number.POSITIVE_INFINITY;
    this.#largeBytesMax = Math.min(valueBytesMax, Math.ceil(budgetBytes / options.keyCount));
    options.cluster.truth.expectUniqueValues(prefix);
    const weights = { put: 12, get: 8, swap: 4, delete: 3, list: 2, clear: options.keyCount > fewKeys ? 0 : 1 };
    this.#weights = Object.entries(weights).map(([kind, weight]) => [
      kind as Call['kind'],
      weight * logUniform(options.random, 1, 8),
    ]);
  }

  start(): void {
    this.#rest();
  }

  slowDown(pauseMs: number): void {
    this.#options.pauseMs = Math.max(this.#options.pauseMs, pauseMs);
  }

  stop(): void {
    this.#stopped = true;
  }

  #rest(): void {
    const { cluster, random, pauseMs } = this.#options;
    cluster.scheduler.after(random.below(Math.ceil(2 * pauseMs * 1000)) / 1000, () => this.#next());
  }

  #next(): void {
    if (this.#stopped) return;
    const { cluster, random, prefersLeader = false, isActive } = this.#options;
    const host = (prefersLeader ? cluster.leader() : undefined) ?? pick(random, cluster.members);
    if (host.running === undefined || isActive?.() === false) cluster.scheduler.after(20, () => this.#next());
    else cluster.spawn(this.#issue(host, this.#pick()));
  }

  #pick(): Call {
    const { random, keyCount } = this.#options;
    const key = `${prefix}${random.below(keyCount)}`;
    // Some values span several disk sectors, so that a power failure can tear them.
    const value = `${this.#name}-${++this.#calls}`.padEnd(
      chance(random, this.#largePercent) ? random.below(this.#largeBytesMax) : 0,
      '.',
    );
    const kind = pickWeighted(random, this.#weights);
    switch (kind) {
      case 'put':
        return { kind, key, value };
      case 'delete':
        return { kind, key };
      case 'clear':
        return { kind, key: prefix };
      case 'list':
        return { kind, key: prefix, serializable: chance(random, 40) };
      case 'get':
        return { kind, key, serializable: chance(random, 20) };
      case 'swap':
        return { kind, key, expectModRevision: this.#seen.get(key) ?? 0, value };
    }
  }

  async #issue(host: SimMember, call: Call): Promise<void> {
    const { cluster } = this.#options;
    const { scheduler, history, truth } = cluster;
    const operation = history.begin(call, scheduler.nowMs);
    const floor = truth.lastRevision;
    let hasMovedOn = false;
    const moveOn = (): void => {
      if (!hasMovedOn) this.#rest();
      hasMovedOn = true;
    };
    const timeout = scheduler.after(responseTimeoutMs, moveOn);
    const { response: result, error } = await send(cluster, host, call);
    timeout.cancel();
    moveOn();
    if (error !== undefined) {
      this.#ambiguousWrite('value' in call && truth.revisionOf(call.value) !== undefined);
      if (!isAmbiguous(error)) history.end(operation, { at: 'refused', reason: error }, scheduler.nowMs);
      return;
    }
    history.end(operation, { at: 'ok', result }, scheduler.nowMs);
    if (result.kind === 'get') this.#seen.set(call.key, result.found?.modRevision ?? 0);
    this.#staleRead(result.revision < floor);
    // Anything that one member has applied is committed, even if no client has seen it yet.
    if (result.revision < floor && !('serializable' in call && call.serializable)) {
      throw new Error(
        `${host.name} served a ${call.kind} at revision ${result.revision}, although ${floor} preceded it`,
      );
    }
  }
}

type WithoutRevision<T> = T extends unknown ? Omit<T, 'revision'> : never;

function send({ requests }: SimCluster, host: SimMember, call: Call): Promise<Result<CallResult>> {
  const { put, range, deleteRange, txn } = services.kv.methods;
  const key = Buffer.from(call.key);
  const ask = async <Request, Response extends { readonly header?: ResponseHeader | undefined }>(
    method: MethodInfo<Request, Response, false, false>,
    request: Partial<Request>,
    read: (response: Response) => WithoutRevision<CallResult>,
  ): Promise<Result<CallResult>> => {
    const { response, error } = await requests.send(host, method, request);
    return error === undefined ? { response: { ...read(response), revision: response.header!.revision } } : { error };
  };
  switch (call.kind) {
    case 'put':
      return ask(put, { key, value: Buffer.from(call.value) }, () => ({ kind: 'put' }));
    case 'delete':
      return ask(deleteRange, { key }, ({ deleted }) => ({ kind: 'delete', deleted }));
    case 'get':
      return ask(range, { key, serializable: call.serializable }, ({ kvs: [kv] }) => ({
        kind: 'get',
        found: kv === undefined ? undefined : { value: kv.value.toString('latin1'), modRevision: kv.modRevision },
      }));
    case 'clear':
      return ask(deleteRange, { key, rangeEnd: endOfAll, prevKv: true }, ({ deleted, prevKvs }) => {
        if (deleted !== prevKvs.length) throw new Error(`${deleted} keys deleted, ${prevKvs.length} returned`);
        return { kind: 'clear', deleted: prevKvs.map((kv) => kv.key.toString('latin1')) };
      });
    case 'list':
      return ask(range, { key, rangeEnd: endOfAll, serializable: call.serializable }, ({ kvs }) => ({
        kind: 'list',
        found: kvs.map((kv) => [kv.key.toString('latin1'), kv.value.toString('latin1')] as const),
      }));
    case 'swap': {
      const isUnchanged = compare.modRevision(key, '=', call.expectModRevision);
      const request = { compare: [isUnchanged], success: [op.put(key, call.value)] };
      return ask(txn, request, ({ succeeded }) => ({ kind: 'swap', succeeded }));
    }
  }
}
