/**
 * A simulated client that sends puts, deletes, reads and compare-and-swaps for a few keys, and
 * occasionally for their whole range, and records the results. Values are unique, so every effect
 * can be traced to its operation.
 */
import type { Random } from '@quorate/base';
import type { Call as AnyCall, CallResult, Outcome } from '@quorate/checker';
import {
  Compare,
  CompareCompareResult,
  CompareCompareTarget,
  DeleteRangeRequest,
  DeleteRangeResponse,
  KvError,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RequestOp,
  type ResponseHeader,
  TxnRequest,
  TxnResponse,
} from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import type { Member } from '@quorate/server';
import { chance, logUniform, pick, pickWeighted } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { WorkloadType } from './workload.ts';

export interface ClientOptions {
  readonly cluster: SimCluster;
  readonly random: Random;
  /** Chooses the member for the next call, if there is one. Default: a random member. */
  readonly pickMember?: () => SimMember | undefined;
  /** Whether to send a call now. Default: always. */
  readonly isActive?: () => boolean;
  readonly keyCount: number;
  /** Mean pause between two calls, in virtual milliseconds. */
  readonly pauseMs: number;
}

type Call = Exclude<AnyCall, { kind: 'fill' }>;

const prefix = 'kv/';
const endOfAll = Buffer.from('kv0');

/** Error codes that guarantee that the call had no effect. */
const definiteFailures = new Set(['tooManyRequests', 'requestTooLarge', 'noSpace', 'compacted', 'futureRev']);
/** Time after which a client sends its next call. A later response is still recorded. */
const patienceMs = 500;

export const kvWorkload: WorkloadType = {
  name: 'kv',
  percent: 90,
  start({ cluster, scheduler, random, faultsMs, tally }) {
    const count = 2 + random.below(5);
    const keyCount = logUniform(random, 1, 12);
    // The same number of calls is either spread evenly, or sent back to back in short bursts.
    const meanPauseMs = (count * faultsMs) / logUniform(random, 150, 700);
    const dutyCycle = pick(random, [1, 1, 0.2, 0.05]);
    const isActive = (): boolean => scheduler.nowMs % 700 < 700 * dutyCycle;
    let healthy: readonly SimMember[] | undefined;
    const clients = Array.from({ length: count }, (_, i) => {
      const prefersLeader = chance(random, 25);
      const pickMember = (): SimMember | undefined =>
        healthy === undefined && prefersLeader ? cluster.leader() : pick(random, cluster.members);
      return new Client(`c${i}`, { cluster, random, keyCount, pickMember, isActive, pauseMs: meanPauseMs * dutyCycle });
    });
    for (const client of clients) client.start();
    let okBefore = 0;
    return {
      healed(members) {
        healthy = members;
        okBefore = cluster.history.okCount;
      },
      waitingFor: () => (cluster.history.okCount > okBefore + 5 ? undefined : 'key-value calls to succeed'),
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
  #calls = 0;
  #stopped = false;
  /** The last mod revision that this client saw for each key, so that its swaps can succeed. */
  readonly #seen = new Map<string, number>();

  constructor(name: string, options: ClientOptions) {
    this.#name = name;
    this.#options = options;
    options.cluster.truth.expectUniqueValues(prefix);
    const weights = { put: 12, get: 8, swap: 4, delete: 3, list: 2, clear: 1 };
    this.#weights = Object.entries(weights).map(([kind, weight]) => [
      kind as Call['kind'],
      weight * logUniform(options.random, 1, 8),
    ]);
  }

  start(): void {
    this.#rest();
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
    const { cluster, random, pickMember, isActive } = this.#options;
    const host = pickMember === undefined ? pick(random, cluster.members) : pickMember();
    if (host?.running === undefined || isActive?.() === false) cluster.scheduler.after(20, () => this.#next());
    else this.#issue(host, host.running, this.#pick());
  }

  #pick(): Call {
    const { random, keyCount } = this.#options;
    const key = `${prefix}${random.below(keyCount)}`;
    // Some values span several disk sectors, so that a power failure can tear them.
    const value = `${this.#name}-${++this.#calls}`.padEnd(chance(random, 5) ? random.below(1_500) : 0, '.');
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

  #issue(host: SimMember, member: Member, call: Call): void {
    const { scheduler, history } = this.#options.cluster;
    const simProcess = host.process!;
    const operation = history.begin(call, scheduler.nowMs);
    if (member.isServing && member.state.applyLoop.isWithinEntry) history.midEntryCount++;
    let hasMovedOn = false;
    const moveOn = (): void => {
      if (!hasMovedOn) this.#rest();
      hasMovedOn = true;
    };
    const timeout = scheduler.after(patienceMs, moveOn);
    const end = (outcome: Outcome): void => {
      if (!simProcess.alive) return;
      timeout.cancel();
      history.end(operation, outcome, scheduler.nowMs);
      if (outcome.at === 'ok' && outcome.result.kind === 'get') {
        this.#seen.set(call.key, outcome.result.found?.modRevision ?? 0);
      }
      moveOn();
    };
    const encoded = (bytes: Buffer): void => end({ at: 'ok', result: decodeResult(call, bytes) });
    const reply = {
      ok: () => end({ at: 'unknown' }),
      encoded,
      pieces: (pieces: readonly Buffer[]) => encoded(Buffer.concat(pieces)),
      fail: (error: unknown) => end(outcomeOf(error)),
    };
    // A paused member receives the request when it resumes.
    simProcess.guard(() => send(member, call, reply))();
  }
}

function outcomeOf(error: unknown): Outcome {
  if (error instanceof KvError && definiteFailures.has(error.code)) return { at: 'refused', reason: error.code };
  return { at: 'unknown' };
}

function send(member: Member, call: Call, reply: Reply<never>): void {
  const key = Buffer.from(call.key);
  switch (call.kind) {
    case 'put':
      member.kv.put(PutRequest.create({ key, value: Buffer.from(call.value) }), reply);
      return;
    case 'delete':
      member.kv.deleteRange(DeleteRangeRequest.create({ key }), reply);
      return;
    case 'get':
      member.kv.range(RangeRequest.create({ key, serializable: call.serializable }), reply);
      return;
    case 'clear':
      member.kv.deleteRange(DeleteRangeRequest.create({ key, rangeEnd: endOfAll, prevKv: true }), reply);
      return;
    case 'list':
      member.kv.range(RangeRequest.create({ key, rangeEnd: endOfAll, serializable: call.serializable }), reply);
      return;
    case 'swap':
      member.kv.txn(swapRequest(key, call.expectModRevision, call.value), reply);
      return;
  }
}

function swapRequest(key: Buffer, modRevision: number, value: string): TxnRequest {
  const compare = Compare.create({
    key,
    target: CompareCompareTarget.MOD,
    result: CompareCompareResult.EQUAL,
    modRevision,
  });
  const requestPut = PutRequest.create({ key, value: Buffer.from(value) });
  return TxnRequest.create({ compare: [compare], success: [RequestOp.create({ requestPut })] });
}

function decodeResult(call: Call, bytes: Buffer): CallResult {
  switch (call.kind) {
    case 'put':
      return { kind: 'put', revision: revisionOf(PutResponse.decode(bytes).header) };
    case 'delete': {
      const { header, deleted } = DeleteRangeResponse.decode(bytes);
      return { kind: 'delete', revision: revisionOf(header), deleted };
    }
    case 'get': {
      const { header, kvs } = RangeResponse.decode(bytes);
      const kv = kvs[0];
      const found = kv === undefined ? undefined : { value: kv.value.toString('latin1'), modRevision: kv.modRevision };
      return { kind: 'get', revision: revisionOf(header), found };
    }
    case 'clear': {
      const { header, deleted, prevKvs } = DeleteRangeResponse.decode(bytes);
      if (deleted !== prevKvs.length) throw new Error(`${deleted} keys deleted, ${prevKvs.length} returned`);
      return { kind: 'clear', revision: revisionOf(header), deleted: prevKvs.map(({ key }) => key.toString('latin1')) };
    }
    case 'list': {
      const { header, kvs } = RangeResponse.decode(bytes);
      const found = kvs.map(({ key, value }) => [key.toString('latin1'), value.toString('latin1')] as const);
      return { kind: 'list', revision: revisionOf(header), found };
    }
    case 'swap': {
      const { header, succeeded } = TxnResponse.decode(bytes);
      return { kind: 'swap', revision: revisionOf(header), succeeded };
    }
  }
}

function revisionOf(header: ResponseHeader | undefined): number {
  if (header === undefined) throw new Error('response without a header');
  return header.revision;
}
