/**
 * A simulated client that sends puts, deletes, reads and compare-and-swaps for a few keys, and
 * occasionally for their whole range, and records the results. Values are unique, so every effect
 * can be traced to its operation.
 */
import type { Random } from '@quorate/base';
import type { Call as AnyCall, CallResult, History, Outcome } from '@quorate/checker';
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
import type { Scheduler } from './scheduler.ts';
import type { SimMember } from './sim-member.ts';

export interface WorkloadOptions {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly history: History;
  readonly members: readonly SimMember[];
  /**
   * Chooses the member for the next call, or undefined if there is none. Defaults to a random
   * member.
   */
  readonly pickMember?: () => SimMember | undefined;
  readonly keyCount: number;
  /** Mean pause between two calls, in virtual milliseconds. */
  readonly pauseMs: number;
}

type Call = Exclude<AnyCall, { kind: 'fill' }>;

/** End of the key range. All keys of these clients start with k. */
const endOfAll = Buffer.from('l');

/** Error codes that guarantee that the call had no effect. */
const definiteFailures = new Set(['tooManyRequests', 'requestTooLarge', 'noSpace', 'compacted', 'futureRev']);
/** Client timeout, after which the outcome of a call is unknown. */
const timeoutMs = 4_000;

export class Client {
  readonly #options: WorkloadOptions;
  readonly #name: string;
  #calls = 0;
  #stopped = false;
  /** The last mod revision that this client saw for each key, so that its swaps can succeed. */
  readonly #seen = new Map<string, number>();

  constructor(name: string, options: WorkloadOptions) {
    this.#name = name;
    this.#options = options;
  }

  start(): void {
    this.#rest();
  }

  stop(): void {
    this.#stopped = true;
  }

  #rest(): void {
    const { scheduler, random, pauseMs } = this.#options;
    scheduler.after(random.below(2 * pauseMs * 1000) / 1000, () => this.#next());
  }

  #next(): void {
    if (this.#stopped) return;
    const { members, random, pickMember } = this.#options;
    const member = (pickMember === undefined ? members[random.below(members.length)] : pickMember())?.running;
    if (member === undefined) this.#rest();
    else this.#issue(member, this.#pick());
  }

  #pick(): Call {
    const { random, keyCount } = this.#options;
    const key = `k${random.below(keyCount)}`;
    const value = `${this.#name}-${++this.#calls}`;
    const dice = random.below(100);
    if (dice < 45) return { kind: 'put', key, value };
    if (dice < 52) return { kind: 'delete', key };
    if (dice < 55) return { kind: 'clear', key: 'k' };
    if (dice < 60) return { kind: 'list', key: 'k', serializable: dice < 58 };
    if (dice < 80) return { kind: 'get', key, serializable: false };
    if (dice < 88) return { kind: 'get', key, serializable: true };
    return { kind: 'swap', key, expectModRevision: this.#seen.get(key) ?? 0, value };
  }

  #issue(member: Member, call: Call): void {
    const { scheduler, history } = this.#options;
    const operation = history.begin(call, scheduler.nowMs);
    if (member.isServing && member.state.applyLoop.isWithinEntry) history.midEntryCount++;
    let ended = false;
    const end = (outcome: Outcome): void => {
      if (ended) return;
      ended = true;
      timeout.cancel();
      history.end(operation, outcome, scheduler.nowMs);
      if (outcome.at === 'ok' && outcome.result.kind === 'get') {
        this.#seen.set(call.key, outcome.result.found?.modRevision ?? 0);
      }
      this.#rest();
    };
    const timeout = scheduler.after(timeoutMs, () => end({ at: 'unknown' }));
    const encoded = (bytes: Buffer): void => end({ at: 'ok', result: decodeResult(call, bytes) });
    send(member, call, {
      ok: () => end({ at: 'unknown' }),
      encoded,
      pieces: (pieces) => encoded(Buffer.concat(pieces)),
      fail: (error) => end(outcomeOf(error)),
    });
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
