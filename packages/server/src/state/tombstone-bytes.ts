/** Computes the space that a request's deletes take before a compaction frees their keys. */
import { keyFromBytes, noLease } from '@quorate/base';
import type { Lessor } from '@quorate/lease';
import type { Store } from '@quorate/mvcc';
import type { DeleteRangeRequest, InternalRaftRequest, RequestOp, TxnRequest } from '@quorate/proto';

/** The number of some keys, and the sum of their lengths. */
export interface KeyTotals {
  readonly keyCount: number;
  readonly keyBytes: number;
}

/** The size of a tombstone beyond its key. */
const overheadBytes = 44;

/** Returns the size of the tombstones that `request` can add to `store`. */
export function tombstoneBytesOf({ deleteRange, txn }: InternalRaftRequest, store: Pick<Store, 'read'>): number {
  if (txn !== undefined) return txnBytes(txn, store);
  return deleteRange === undefined ? 0 : rangeBytes(deleteRange, store);
}

/** Returns whether all deletes of `request` name single keys that have a lease, as the release of a lock does. */
export function deletesOnlyLeasedKeys(
  { deleteRange, txn }: InternalRaftRequest,
  leases: Pick<Lessor, 'leaseOf'>,
): boolean {
  const isLeased = ({ key, rangeEnd }: DeleteRangeRequest): boolean =>
    rangeEnd.length === 0 && leases.leaseOf(keyFromBytes(key)) !== noLease;
  const holdsFor = ({ success, failure }: TxnRequest): boolean =>
    [...success, ...failure].every(({ requestDeleteRange: range, requestTxn: nested }) =>
      range === undefined ? nested === undefined || holdsFor(nested) : isLeased(range),
    );
  return deleteRange === undefined ? txn === undefined || holdsFor(txn) : isLeased(deleteRange);
}

export function tombstoneBytesOfKeys({ keyCount, keyBytes }: KeyTotals): number {
  return keyCount * overheadBytes + keyBytes;
}

function txnBytes({ success, failure }: TxnRequest, store: Pick<Store, 'read'>): number {
  return Math.max(branchBytes(success, store), branchBytes(failure, store));
}

function branchBytes(ops: readonly RequestOp[], store: Pick<Store, 'read'>): number {
  let bytes = 0;
  for (const { requestDeleteRange, requestTxn } of ops) {
    if (requestDeleteRange !== undefined) bytes += rangeBytes(requestDeleteRange, store);
    else if (requestTxn !== undefined) bytes += txnBytes(requestTxn, store);
  }
  return bytes;
}

function rangeBytes({ key, rangeEnd }: DeleteRangeRequest, store: Pick<Store, 'read'>): number {
  if (rangeEnd.length === 0) return overheadBytes + key.length;
  let bytes = 0;
  store.read().sizes(keyFromBytes(key), keyFromBytes(rangeEnd), (keyBytes) => {
    bytes += overheadBytes + keyBytes;
    return true;
  });
  return bytes;
}
