/**
 * Estimates from the index what a write will take beyond its request, before it is proposed. A
 * revision is staged as a whole, so a small request can need a lot: a tombstone for each key of a
 * range delete, and a copy of the value for each put with `ignore_value`. Apply never uses these
 * estimates. docs/internals/large-writes.md has the measurements.
 */
import { type Key, type LeaseId, noLease } from '@quorate/base';
import type { ReadTxn } from '@quorate/mvcc';
import type { DeleteRangeRequest, InternalRaftRequest, PutRequest, RequestOp, TxnRequest } from '@quorate/proto';
import { keyOf, rangeEndOf } from './keys.ts';

/** A number of keys and their total length. */
export interface KeyTotals {
  readonly keyCount: number;
  readonly keyBytes: number;
}

/** The keys that are attached to leases. */
export interface LeaseKeys {
  leaseOf(key: Key): LeaseId;
  /** An unknown lease has no keys. */
  totalsOf(lease: LeaseId): KeyTotals;
}

/** Memory in bytes. A transaction counts as its more expensive branch, because either may run. */
export interface WriteCost {
  /** What applying the write takes. */
  readonly applyBytes: number;
  /** What its puts can add to the cost of a later delete or revocation. */
  readonly addedBytes: number;
  /** What revoking the largest lease that it attaches new keys to would take afterward. */
  readonly leaseBytes: number;
  /** The ID of that lease. */
  readonly lease: LeaseId;
}

/** What a deleted key takes without its bytes: its version, its change and lmdb's instruction. */
const tombstoneBytes = 320;
/** A key is copied into its row, and from there into one of lmdb's dirty pages. */
const keyCopies = 2.25;
/** A row with a long key can occupy a whole page, which is up to three times its size. */
const longKeyCopies = 4.25;
const longKeyBytes = 512;
/** A value is read, encoded into a row, and copied into dirty pages. */
const valueCopies = 3;
/** Smaller leases fit under any limit, so their keys are not looked up. */
const smallLeaseBytes = 1024 * 1024;

const free: WriteCost = { applyBytes: 0, addedBytes: 0, leaseBytes: 0, lease: noLease };

/** Returns the cost of `request`. It stops counting once `applyBytes` exceeds `bytesMax`. */
export function writeCostOf(
  view: ReadTxn,
  leases: LeaseKeys,
  { put, deleteRange, txn, leaseRevoke }: InternalRaftRequest,
  bytesMax: number,
): WriteCost {
  const counter = new CostCounter(view, leases, bytesMax);
  if (put !== undefined) counter.put(put);
  else if (deleteRange !== undefined) counter.deleteRange(deleteRange);
  else if (txn !== undefined) counter.txn(txn);
  else
    return leaseRevoke === undefined ? free : { ...free, addedBytes: deletionBytes(leases.totalsOf(leaseRevoke.id)) };
  return counter;
}

/** Returns the memory for deleting keys in one revision. */
function deletionBytes({ keyCount, keyBytes }: KeyTotals): number {
  return keyCount * tombstoneBytes + keyBytes * (keyBytes > keyCount * longKeyBytes ? longKeyCopies : keyCopies);
}

/** One is allocated per write, so it uses the `private` keyword instead of # fields. */
class CostCounter implements WriteCost {
  applyBytes = 0;
  addedBytes = 0;
  leaseBytes = 0;
  lease: LeaseId = noLease;
  private readonly view: ReadTxn;
  private readonly leases: LeaseKeys;
  private readonly bytesMax: number;

  constructor(view: ReadTxn, leases: LeaseKeys, bytesMax: number) {
    this.view = view;
    this.leases = leases;
    this.bytesMax = bytesMax;
  }

  put({ key, lease, ignoreValue }: PutRequest): void {
    this.addedBytes += deletionBytes({ keyCount: 1, keyBytes: key.length });
    if (ignoreValue) {
      this.view.sizes(keyOf(key), undefined, (_keyBytes, recordBytes) => {
        this.applyBytes += valueCopies * recordBytes;
        return true;
      });
    }
    if (lease === noLease) return;
    const leaseBytes = deletionBytes(this.leases.totalsOf(lease)) + this.addedBytes;
    if (leaseBytes <= Math.max(smallLeaseBytes, this.leaseBytes) || this.leases.leaseOf(keyOf(key)) === lease) return;
    this.leaseBytes = leaseBytes;
    this.lease = lease;
  }

  deleteRange({ key, rangeEnd }: DeleteRangeRequest): void {
    if (rangeEnd.length === 0) return;
    this.view.sizes(keyOf(key), rangeEndOf(rangeEnd), (keyBytes) => {
      this.applyBytes += deletionBytes({ keyCount: 1, keyBytes });
      return this.applyBytes <= this.bytesMax;
    });
  }

  txn({ success, failure }: TxnRequest): void {
    const { applyBytes: applyBefore, addedBytes: addedBefore } = this;
    this.branch(success);
    if (failure.length === 0) return;
    const { applyBytes, addedBytes } = this;
    this.applyBytes = applyBefore;
    this.addedBytes = addedBefore;
    this.branch(failure);
    this.applyBytes = Math.max(this.applyBytes, applyBytes);
    this.addedBytes = Math.max(this.addedBytes, addedBytes);
  }

  private branch(ops: readonly RequestOp[]): void {
    for (const { requestPut, requestDeleteRange, requestTxn } of ops) {
      if (requestPut !== undefined) this.put(requestPut);
      else if (requestDeleteRange !== undefined) this.deleteRange(requestDeleteRange);
      else if (requestTxn !== undefined) this.txn(requestTxn);
    }
  }
}
