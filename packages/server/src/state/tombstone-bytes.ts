/** Computes the space that a request's deletes take before a compaction frees their keys. */
import { keyFromBytes } from '@quorate/base';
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
