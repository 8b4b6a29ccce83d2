/**
 * Estimates the memory that applying a write takes beyond its request. A revision is staged as a
 * whole, so a small request can need a lot: a tombstone for each key of a range delete, and a copy
 * of the value for each put with `ignore_value`.
 */
import type { ReadTxn } from '@quorate/mvcc';
import type { DeleteRangeRequest, RequestOp, TxnRequest } from '@quorate/proto';
import { keyOf, rangeEndOf } from './keys.ts';

/** The measured peak for each deleted key: its change, its staged row and its index entry. */
const tombstoneBytes = 512;
/** A value is read, and then encoded into a row. */
const valueCopies = 2;

/** Returns the estimate for a delete, from the index. */
export function deleteMemoryBytes(view: ReadTxn, { key, rangeEnd }: DeleteRangeRequest): number {
  if (rangeEnd.length === 0) return 0;
  return tombstoneBytes * view.range(keyOf(key), rangeEndOf(rangeEnd), { countOnly: true }).count;
}

/** Returns the estimate for the more expensive branch of a transaction, from the index. */
export function txnMemoryBytes(view: ReadTxn, { success, failure }: TxnRequest): number {
  return Math.max(branchMemoryBytes(view, success), branchMemoryBytes(view, failure));
}

function branchMemoryBytes(view: ReadTxn, ops: readonly RequestOp[]): number {
  let bytes = 0;
  for (const { requestDeleteRange, requestPut, requestTxn } of ops) {
    if (requestDeleteRange !== undefined) bytes += deleteMemoryBytes(view, requestDeleteRange);
    else if (requestTxn !== undefined) bytes += txnMemoryBytes(view, requestTxn);
    else if (requestPut?.ignoreValue === true)
      bytes += valueCopies * (view.versions(keyOf(requestPut.key), undefined).rows[0]?.sizeBytes ?? 0);
  }
  return bytes;
}
