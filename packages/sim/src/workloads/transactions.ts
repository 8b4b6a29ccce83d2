/**
 * Sends nested transactions, and paged, sorted and historical reads. Each response, and each change
 * that a transaction makes, is compared with a model that runs on the reference history.
 */
import type { Random } from '@quorate/base';
import {
  Compare,
  CompareCompareResult,
  CompareCompareTarget,
  DeleteRangeRequest,
  KeyValue,
  PutRequest,
  RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  type RangeResponse,
  RequestOp,
  services,
  TxnRequest,
  type TxnResponse,
} from '@quorate/proto';
import { chance, logUniform, pick, shuffled } from '../cluster/random.ts';
import type { ReferenceHistory } from '../cluster/reference-history.ts';
import { isAmbiguous } from '../cluster/requests.ts';
import { BaseWorkload, launch } from './base-workload.ts';
import type { WorkloadType } from './workload.ts';

const prefix = 'txn/';
/** Groups of keys. A put never shares its group with another write, which etcd would reject. */
const groups = ['a', 'b', 'c', 'd', 'e'];
const everything = { key: Buffer.from(prefix), rangeEnd: Buffer.from('txn0') };
const { kv } = services;

/** The groups that a transaction has not written to yet, and those from which it deletes. */
interface Groups {
  readonly free: string[];
  readonly deleted: string[];
}

export const transactionWorkload: WorkloadType = {
  name: 'transactions',
  start: (context) => launch(Transactions, context),
};

class Transactions extends BaseWorkload {
  /** Values that rejected transactions tried to write. */
  readonly #rejected: string[] = [];
  readonly #rejectedWrite = this.sometimes('transactions: a transaction with writes is rejected', 5);
  readonly #nextPage = this.sometimes('transactions: a read continues on another page', 20);
  #valueCount = 0;
  #missing = 1;

  override healed(): void {
    this.isHealed = true;
    this.#missing = 3;
  }

  waitingFor(): string | undefined {
    return this.#missing > 0 ? 'transactions to succeed' : undefined;
  }

  check(): string[] {
    const { truth } = this.context.cluster;
    return this.#rejected
      .filter((value) => truth.revisionOf(value) !== undefined)
      .map((value) => `a rejected transaction wrote ${value}`);
  }

  async run(): Promise<void> {
    const { cluster, scheduler, random, faultsMs } = this.context;
    cluster.truth.expectUniqueValues(prefix);
    const pauseMs = Math.ceil(faultsMs / logUniform(random, 15, 60));
    while (!this.isStopped) {
      cluster.spawn(chance(random, 70) ? this.#transact() : this.#readPages());
      await scheduler.sleep(random.below(this.isHealed && this.#missing <= 0 ? 2_000 : 2 * pauseMs));
    }
  }

  async #transact(): Promise<void> {
    const { cluster, random, tally } = this.context;
    const { truth } = cluster;
    const firstValue = this.#valueCount;
    const request = this.#drawTxn({ free: chance(random, 15) ? [] : shuffled(random, groups), deleted: [] }, 0);
    const values = Array.from({ length: this.#valueCount - firstValue }, (_, i) => `t${firstValue + i}`);
    const floor = truth.lastRevision;
    const { response, error } = await cluster.requests.send(this.randomMember(), kv.methods.txn, request);
    if (error === 'duplicateKey') throw new Error('a valid transaction was rejected for duplicate keys');
    if (error !== undefined && !isAmbiguous(error)) this.#rejected.push(...values);
    this.#rejectedWrite(error === 'compacted' && values.length > 0);
    if (response === undefined) return;
    const { revision } = response.header!;
    const actual = describeTxn(response);
    const changes = truth.changesAt(revision).map(({ type, record }) => `${type} ${describe(KeyValue.decode(record))}`);
    // The transaction either created the revision in its header, or ran at it and wrote nothing.
    const [writing, reading] = [new Model(truth, revision - 1), new Model(truth, revision)];
    const [asWriter, asReader] = [writing.run(request), reading.run(request)];
    const isWriter = changes.length > 0 && actual === asWriter && writing.changes.join() === changes.join();
    if (!isWriter && (actual !== asReader || reading.changes.length > 0)) {
      const expected = `${asWriter} with [${writing.changes}], or ${asReader} with [${reading.changes}]`;
      throw new Error(
        `a transaction at revision ${revision} returned ${actual} with [${changes}]; expected ${expected}`,
      );
    }
    if (revision < floor) throw new Error(`a transaction ran at revision ${revision}, although ${floor} preceded it`);
    this.#missing--;
    tally('transactions');
  }

  /** Reads one revision in pages, each from any member. */
  async #readPages(): Promise<void> {
    const { cluster, random, tally } = this.context;
    const { truth } = cluster;
    let revision = chance(random, 50) ? 0 : this.#drawPastRevision();
    for (let { key } = everything; !this.isStopped; ) {
      const host = this.randomMember();
      const request = RangeRequest.create({ ...drawRangeOptions(random), ...everything, key, revision });
      const { response, error } = await cluster.requests.send(host, kv.methods.range, request);
      if (error === 'futureRev') throw new Error(`${host.name} called the applied revision ${revision} a future one`);
      if (
        error === 'compacted' &&
        revision > 0 &&
        (host.serving?.state.store.compactRevision ?? Infinity) <= revision
      ) {
        throw new Error(`${host.name} called revision ${revision} compacted, although it is not`);
      }
      if (response === undefined) return;
      revision ||= response.header!.revision;
      const [actual, expected] = [describeRange(response), new Model(truth, revision).range(request)];
      if (actual !== expected)
        throw new Error(`${host.name} read ${actual} at revision ${revision}, expected ${expected}`);
      tally('pages read');
      const last = response.kvs.at(-1);
      if (!response.more || last === undefined) return;
      this.#nextPage();
      key = Buffer.concat([last.key, Buffer.of(0)]);
    }
  }

  /** Draws a recent revision, which may be compacted. */
  #drawPastRevision(): number {
    const { random, cluster } = this.context;
    return Math.max(1, cluster.truth.lastRevision + 1 - logUniform(random, 1, 100));
  }

  #drawTxn(writable: Groups, depth: number): TxnRequest {
    const { random } = this.context;
    const compare = Array.from({ length: random.below(3) }, () => this.#drawCompare());
    const ops = (): RequestOp[] => Array.from({ length: 1 + random.below(4) }, () => this.#drawOp(writable, depth));
    const [success, failure] = shuffled(random, [ops(), ops()]);
    return TxnRequest.create({ compare, success: success!, failure: failure! });
  }

  #drawOp(writable: Groups, depth: number): RequestOp {
    const { random } = this.context;
    const { free, deleted } = writable;
    const dice = random.below(10);
    if (dice < 2 && depth < 3) return RequestOp.create({ requestTxn: this.#drawTxn(writable, depth + 1) });
    const isDelete = dice === 6 || dice === 7;
    const group = (isDelete && chance(random, 75) ? deleted.at(-1) : undefined) ?? (dice < 8 ? free.pop() : undefined);
    if (group === undefined) {
      const keys = chance(random, 50) ? everything : drawKeys(random, pick(random, groups));
      const revision = chance(random, 20) ? this.#drawPastRevision() : 0;
      return RequestOp.create({
        requestRange: RangeRequest.create({ ...drawRangeOptions(random), ...keys, revision }),
      });
    }
    const prevKv = chance(random, 50);
    if (isDelete) {
      deleted.push(group);
      return RequestOp.create({
        requestDeleteRange: DeleteRangeRequest.create({ ...drawKeys(random, group), prevKv }),
      });
    }
    const value = Buffer.from(`t${this.#valueCount++}`);
    return RequestOp.create({ requestPut: PutRequest.create({ key: drawKey(random, group), value, prevKv }) });
  }

  #drawCompare(): Compare {
    const { random, cluster } = this.context;
    const keys = drawKeys(random, pick(random, groups));
    const near = cluster.truth.recordAt(keys.key.toString('latin1'), cluster.truth.lastRevision) ?? KeyValue.create();
    const { VERSION, CREATE, MOD, VALUE } = CompareCompareTarget;
    const operand = pick<Partial<Compare>>(random, [
      { target: VERSION, version: near.version },
      { target: CREATE, createRevision: near.createRevision },
      { target: MOD, modRevision: near.modRevision },
      { target: VALUE, value: near.value },
    ]);
    return Compare.create({ ...keys, ...operand, result: pick(random, Object.values(CompareCompareResult)) });
  }
}

function drawKey(random: Random, group: string): Buffer {
  return Buffer.from(`${prefix}${group}${random.below(3)}`);
}

/** Draws one key of a group, or the whole group. */
function drawKeys(random: Random, group: string): { key: Buffer; rangeEnd: Buffer } {
  if (chance(random, 50)) return { key: drawKey(random, group), rangeEnd: Buffer.alloc(0) };
  return { key: Buffer.from(`${prefix}${group}`), rangeEnd: Buffer.from(`${prefix}${group}~`) };
}

function drawRangeOptions(random: Random): Partial<RangeRequest> {
  const { KEY, MOD } = RangeRequestSortTarget;
  const { ASCEND, DESCEND } = RangeRequestSortOrder;
  const order = chance(random, 30)
    ? { sortTarget: pick(random, [KEY, MOD]), sortOrder: pick(random, [ASCEND, DESCEND]) }
    : {};
  const minModRevision = chance(random, 15) ? logUniform(random, 1, 200) : 0;
  return {
    ...order,
    minModRevision,
    limit: random.below(5),
    keysOnly: chance(random, 15),
    countOnly: chance(random, 10),
  };
}

/** Executes requests as etcd specifies them, and describes their results as text. */
class Model {
  readonly changes: string[] = [];
  /** Conditions see this state, even those of a nested transaction that follows a write. */
  readonly #initial: readonly KeyValue[];
  readonly #truth: ReferenceHistory;
  readonly #nextRevision: number;
  #records: readonly KeyValue[];

  constructor(truth: ReferenceHistory, revision: number) {
    this.#truth = truth;
    this.#initial = truth.recordsAt(revision, prefix);
    this.#records = this.#initial;
    this.#nextRevision = revision + 1;
  }

  run({ compare, success, failure }: TxnRequest): string {
    const succeeded = compare.every((one) => this.#holds(one));
    return `txn(${succeeded} ${(succeeded ? success : failure).map((op) => this.#execute(op))})`;
  }

  range(request: RangeRequest): string {
    const { sortTarget, sortOrder, limit, minModRevision, countOnly, keysOnly } = request;
    const records = request.revision > 0 ? this.#truth.recordsAt(request.revision, prefix) : this.#records;
    const all = records.filter((record) => covers(request, record));
    const found = countOnly ? [] : all.filter(({ modRevision }) => modRevision >= minModRevision);
    const sign = sortOrder === RangeRequestSortOrder.DESCEND ? -1 : 1;
    const byMod = sortTarget === RangeRequestSortTarget.MOD;
    found.sort((a, b) => sign * (byMod ? a.modRevision - b.modRevision : a.key.compare(b.key)));
    const kvs = found
      .slice(0, limit || undefined)
      .map((record) => (keysOnly ? { ...record, value: Buffer.alloc(0) } : record));
    return describeRange({ kvs, count: all.length, more: kvs.length < found.length });
  }

  #execute({ requestTxn, requestRange, requestPut, requestDeleteRange }: RequestOp): string {
    if (requestTxn !== undefined) return this.run(requestTxn);
    if (requestRange !== undefined) return this.range(requestRange);
    return requestPut === undefined ? this.#delete(requestDeleteRange!) : this.#put(requestPut);
  }

  #put({ key, value, prevKv }: PutRequest): string {
    const before = this.#records.find((record) => record.key.equals(key));
    const modRevision = this.#nextRevision;
    const createRevision = before?.createRevision ?? modRevision;
    const record = KeyValue.create({ key, value, modRevision, createRevision, version: (before?.version ?? 0) + 1 });
    this.#records = [...this.#records.filter((other) => other !== before), record].sort((a, b) => a.key.compare(b.key));
    this.changes.push(`put ${describe(record)}`);
    return `put(${describe(prevKv ? before : undefined)})`;
  }

  #delete(request: DeleteRangeRequest): string {
    const deleted = this.#records.filter((record) => covers(request, record));
    this.#records = this.#records.filter((record) => !deleted.includes(record));
    for (const { key } of deleted)
      this.changes.push(`delete ${describe(KeyValue.create({ key, modRevision: this.#nextRevision }))}`);
    return `delete(${deleted.length} ${request.prevKv ? deleted.map(describe) : ''})`;
  }

  #holds(compare: Compare): boolean {
    const { target, result } = compare;
    const found = this.#initial.filter((record) => covers(compare, record));
    if (found.length === 0 && target === CompareCompareTarget.VALUE) return false;
    return (found.length === 0 ? [KeyValue.create()] : found).every((record) => {
      const difference = differenceOf(record, compare);
      if (result === CompareCompareResult.EQUAL) return difference === 0;
      if (result === CompareCompareResult.NOT_EQUAL) return difference !== 0;
      return result === CompareCompareResult.GREATER ? difference > 0 : difference < 0;
    });
  }
}

function differenceOf(record: KeyValue, { target, value, version, createRevision, modRevision }: Compare): number {
  if (target === CompareCompareTarget.VALUE) return record.value.compare(value!);
  if (target === CompareCompareTarget.VERSION) return record.version - version!;
  return target === CompareCompareTarget.MOD
    ? record.modRevision - modRevision!
    : record.createRevision - createRevision!;
}

function covers({ key, rangeEnd }: { readonly key: Buffer; readonly rangeEnd: Buffer }, record: KeyValue): boolean {
  return rangeEnd.length === 0
    ? record.key.equals(key)
    : record.key.compare(key) >= 0 && record.key.compare(rangeEnd) < 0;
}

function describeTxn({ succeeded, responses }: TxnResponse): string {
  const results = responses.map(({ responseTxn, responseRange, responsePut, responseDeleteRange: deletion }) => {
    if (responseTxn !== undefined) return describeTxn(responseTxn);
    if (responseRange !== undefined) return describeRange(responseRange);
    return deletion === undefined
      ? `put(${describe(responsePut?.prevKv)})`
      : `delete(${deletion.deleted} ${deletion.prevKvs.map(describe)})`;
  });
  return `txn(${succeeded} ${results})`;
}

function describeRange({ kvs, count, more }: Pick<RangeResponse, 'kvs' | 'count' | 'more'>): string {
  return `range(${count} ${more} ${kvs.map(describe)})`;
}

function describe(record: KeyValue | undefined): string {
  return record === undefined
    ? ''
    : `${record.key}=${record.value}@${record.createRevision}/${record.modRevision}/${record.version}`;
}
