/**
 * The store's write transaction, which puts and deletes at the next revision. The index is updated
 * immediately so that the transaction reads its own writes; other readers ignore them because of
 * their revision. Rows are buffered until end() stages them all, so a partial transaction never
 * reaches the backend.
 */
import type { ManyPuts } from '@quorate/backend';
import { finishSteps, invariant, type Key, type LeaseId, noLease, type Steps } from '@quorate/base';
import type { Position } from './index/btree.ts';
import type { TreeIndex } from './index/tree-index.ts';
import { packTombstones } from './packed-tombstones.ts';
import {
  countInSteps,
  type RangeSource,
  rangeOf,
  recordAt,
  type StoreParts,
  versionOf,
  versionsOf,
  visitSizes,
} from './read-txn.ts';
import { revisionKeyLength, rowKey } from './revision.ts';
import { recordOf } from './row-checksum.ts';
import { encodeDeleted } from './row-store.ts';
import type {
  Change,
  CreateOrderQuery,
  CreateOrderRows,
  KeyVersion,
  LeaseAttachments,
  RangeOptions,
  RangeResult,
  SizeVisit,
  StoredVersion,
  WriteTxn,
} from './types.ts';

const noOptions: RangeOptions = {};

/** Fewer tombstones than this take less memory individually than packed. */
const packedKeysMin = 8;
/** A transaction with this many changes is staged as one batch, whose rows are built on demand. */
const batchChangesMin = 256;

/** A change and its row. */
interface RowChange extends Change {
  readonly row: Buffer;
}

/** A single change. The record is built lazily, because most changes have no watcher. */
class StagedChange implements RowChange {
  readonly type: 'put' | 'delete';
  readonly key: Key;
  readonly row: Buffer;
  readonly modRevision: number;
  readonly sub: number;
  readonly isCreation: boolean;

  constructor(type: 'put' | 'delete', key: Key, row: Buffer, modRevision: number, sub: number, isCreation = false) {
    this.type = type;
    this.key = key;
    this.row = row;
    this.modRevision = modRevision;
    this.sub = sub;
    this.isCreation = isCreation;
  }

  get record(): Buffer {
    return this.type === 'put' ? recordOf(this.row) : encodeDeleted(this.key, this.modRevision);
  }
}

/**
 * Shared initial list of changes. Most transactions have one change, and V8 would allocate 17 slots
 * on the first push to an empty array.
 */
const noChanges: RowChange[] = [];

/**
 * Created only by Store.write(). One is allocated per write, so it uses the `private` keyword
 * instead of # fields.
 */
export class StoreWriteTxn implements WriteTxn, RangeSource {
  readonly index: TreeIndex;
  changes: RowChange[] = noChanges;
  private readonly parts: StoreParts;
  private readonly leases: LeaseAttachments;
  /** Notifies the store that the transaction has ended. */
  private readonly finish: (txn: StoreWriteTxn) => void;
  private readonly main: number;
  private open = true;
  private operations = 0;
  /** Total size of the rows and their row keys. */
  private stagedBytes = 0;

  constructor(parts: StoreParts, leases: LeaseAttachments, finish: (txn: StoreWriteTxn) => void) {
    this.index = parts.index;
    this.parts = parts;
    this.leases = leases;
    this.finish = finish;
    this.main = parts.currentRevision + 1;
  }

  get revision(): number {
    return this.changes.length > 0 ? this.main : this.main - 1;
  }

  get compactRevision(): number {
    return this.parts.compactRevision;
  }

  get changed(): boolean {
    return this.changes.length > 0;
  }

  range(key: Key, end: Key | undefined, options: RangeOptions = noOptions): RangeResult {
    invariant(this.open, 'write transaction used after its end');
    this.operations++;
    this.parts.metrics.ranges.add();
    return rangeOf(this, key, end, options);
  }

  versions(key: Key, end: Key | undefined, options: RangeOptions = noOptions): RangeResult<StoredVersion> {
    invariant(this.open, 'write transaction used after its end');
    this.operations++;
    this.parts.metrics.ranges.add();
    return versionsOf(this, key, end, options);
  }

  sizes(key: Key, end: Key | undefined, visit: SizeVisit, revision = 0): void {
    invariant(this.open, 'write transaction used after its end');
    visitSizes(this, key, end, visit, revision);
  }

  recordOf(id: number, revision: number): Buffer {
    return recordAt(this, id, revision);
  }

  countInSteps(key: Key, end: Key, revision: number, keysMax: number): Steps<number> {
    invariant(this.open, 'write transaction used after its end');
    return countInSteps(this, this.parts.counts, { from: key, to: end, at: revision }, keysMax);
  }

  versionOf(key: Key): KeyVersion | undefined {
    invariant(this.open, 'write transaction used after its end');
    this.operations++;
    this.parts.metrics.ranges.add();
    return versionOf(this, key);
  }

  rangeByCreation(query: CreateOrderQuery): CreateOrderRows | undefined {
    invariant(this.open, 'write transaction used after its end');
    const found = this.parts.createOrders.read(query, this, this.parts.currentRevision);
    if (found === undefined) return undefined;
    this.operations++;
    this.parts.metrics.ranges.add();
    return found;
  }

  record(id: number): Buffer {
    const { versions } = this.index;
    const main = versions.main(id);
    const sub = versions.sub(id);
    return main === this.main ? this.changes[sub]!.record : this.parts.rows.read(main, sub);
  }

  put(key: Key, value: Uint8Array, lease: LeaseId): number {
    invariant(this.open, 'write transaction used after its end');
    this.operations++;
    const { index, rows, metrics } = this.parts;
    const { versions } = index;
    const modRevision = this.main;
    const sub = this.changes.length;
    const id = index.put(key, modRevision, sub);
    const createRevision = versions.created(id);
    const version = versions.version(id);
    const row = rows.encodePut(sub, { key, createRevision, modRevision, version, value, lease });
    index.setSizeBytes(id, row.length);
    this.stage(new StagedChange('put', key, row, modRevision, sub, version === 1));
    this.moveLease(key, lease);
    metrics.puts.add();
    metrics.putBytes += key.length + value.length;
    return modRevision;
  }

  deleteRange(key: Key, end: Key | undefined): number {
    invariant(this.open, 'write transaction used after its end');
    this.operations++;
    this.parts.metrics.deletes.add();
    if (end === undefined || end === '') {
      if (this.parts.index.find(key, this.revision) < 0) return 0;
      this.delete(key);
      return 1;
    }
    return finishSteps(this.deleteAll(key, end, Number.POSITIVE_INFINITY));
  }

  deleteInSteps(key: Key, end: Key | undefined, keysMax: number): Steps<number> {
    invariant(this.open, 'write transaction used after its end');
    this.operations++;
    this.parts.metrics.deletes.add();
    return this.deleteAll(key, end === undefined || end === '' ? `${key}\0` : end, keysMax);
  }

  deleteKeys(keys: readonly Key[]): void {
    invariant(this.open, 'write transaction used after its end');
    // These count as individual deletes, as in etcd.
    this.operations += keys.length;
    this.parts.metrics.deletes.add(keys.length);
    this.deleteEach(keys);
  }

  end(): void {
    invariant(this.open, 'write transaction ended twice');
    this.open = false;
    const { changes, main } = this;
    const { rows } = this.parts;
    if (changes.length >= batchChangesMin) rows.putAll(batchOf(changes, main, this.stagedBytes));
    else for (const { type, sub, row } of changes) rows.put(main, sub, type === 'delete', row);
    // etcd only counts transactions with more than one operation.
    if (this.operations > 1) this.parts.metrics.transactions.add();
    this.finish(this);
  }

  /**
   * Deletes a range in steps. Each step seeks again, because the index may have changed in between.
   */
  private *deleteAll(key: Key, end: Key, keysMax: number): Steps<number> {
    const to = end === '\0' ? undefined : end;
    let count = 0;
    for (let from: Key | undefined = key; from !== undefined; ) {
      const keys: Key[] = [];
      const visit = (_id: number, position: Position): boolean => keys.push(position.key) > 0;
      from = this.index.ascend({ from, to, at: this.main }, visit, keysMax);
      this.deleteEach(keys);
      count += keys.length;
      if (from !== undefined) yield;
    }
    return count;
  }

  private deleteEach(keys: readonly Key[]): void {
    if (keys.length < packedKeysMin) {
      for (const key of keys) this.delete(key);
      return;
    }
    const { index, rows } = this.parts;
    for (const [at, change] of packTombstones(rows, this.main, this.changes.length, keys).entries()) {
      const key = keys[at]!;
      index.setSizeBytes(index.tombstone(key, this.main, change.sub, change), change.row.length);
      this.stage(change);
      this.moveLease(key, noLease);
    }
  }

  private delete(key: Key): void {
    const modRevision = this.main;
    const sub = this.changes.length;
    const { index, rows } = this.parts;
    const id = index.tombstone(key, modRevision, sub);
    const row = rows.encodeTombstone(modRevision, sub, key);
    index.setSizeBytes(id, row.length);
    this.stage(new StagedChange('delete', key, row, modRevision, sub));
    this.moveLease(key, noLease);
  }

  private stage(change: RowChange): void {
    this.stagedBytes += revisionKeyLength + Number(change.type === 'delete') + change.row.length;
    if (this.changes === noChanges) this.changes = [change];
    else this.changes.push(change);
  }

  private moveLease(key: Key, lease: LeaseId): void {
    const before = this.leases.leaseOf(key);
    if (before === lease) return;
    if (before !== noLease) this.leases.detach(before, key);
    if (lease !== noLease) this.leases.attach(lease, key);
  }
}

function batchOf(changes: readonly RowChange[], main: number, bytes: number): ManyPuts {
  return {
    count: changes.length,
    keyAt: (sub) => rowKey(main, sub, changes[sub]!.type === 'delete'),
    valueAt: (sub) => changes[sub]!.row,
    bytes,
  };
}
