/**
 * Validates requests before they are proposed: keys, sort options, and the operation count and
 * duplicate keys of transactions. The rules and their order match etcd 3.7
 * (server/etcdserver/api/v3rpc/key.go), because clients can observe which error is reported first.
 * The checks are pure and throw only KvError for any decoded input.
 */
import type { Key } from '@quorate/base';
import {
  type DeleteRangeRequest,
  KvError,
  type PutRequest,
  type RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  type RequestOp,
  type TxnRequest,
} from '@quorate/proto';
import { KeyIntervals } from './key-intervals.ts';
import { keyOf } from './keys.ts';

/**
 * Maximum transaction nesting depth, including the outermost. etcd is limited only by its operation
 * budget (128 levels by default). Here, a request and its log envelope must also fit the decoder
 * limit of 100 nested messages, at two per level.
 */
export const txnDepthMax = 32;

/** Validates a range request. Throws KvError emptyKey or invalidSortOption. */
export function checkRangeRequest(request: RangeRequest): void {
  if (request.key.length === 0) throw new KvError('emptyKey');
  if (!hasKnownSort(request)) throw new KvError('invalidSortOption');
}

/** Validates a put request. Throws KvError emptyKey, valueProvided or leaseProvided. */
export function checkPutRequest(request: PutRequest): void {
  if (request.key.length === 0) throw new KvError('emptyKey');
  if (request.ignoreValue && request.value.length > 0) throw new KvError('valueProvided');
  if (request.ignoreLease && request.lease !== 0n) throw new KvError('leaseProvided');
}

/** Validates a delete request. Throws KvError emptyKey. */
export function checkDeleteRangeRequest(request: DeleteRangeRequest): void {
  if (request.key.length === 0) throw new KvError('emptyKey');
}

/**
 * Validates a transaction. Throws KvError tooManyOps, emptyKey, keyNotFound (for an empty
 * operation), duplicateKey, or the error of an invalid operation. `opsMax` limits the operations
 * per level, and nested levels get the remaining budget (etcd: --max-txn-ops).
 */
export function checkTxnRequest(request: TxnRequest, opsMax: number): void {
  checkTxnLevel(request, opsMax, 1);
  checkDuplicates(request.success);
  checkDuplicates(request.failure);
}

/** Returns whether the sort order and target are valid. The decoder accepts unknown enum values. */
export function hasKnownSort(request: RangeRequest): boolean {
  const { sortOrder, sortTarget } = request;
  return (
    sortOrder >= RangeRequestSortOrder.NONE &&
    sortOrder <= RangeRequestSortOrder.DESCEND &&
    sortTarget >= RangeRequestSortTarget.KEY &&
    sortTarget <= RangeRequestSortTarget.VALUE
  );
}

/**
 * Returns whether both branches contain only ranges, so that the transaction can bypass the log. As
 * in etcd, a nested transaction counts as a write.
 */
export function isReadonlyTxn(request: TxnRequest): boolean {
  return request.success.every(isRange) && request.failure.every(isRange);
}

/** Returns whether all operations are serializable ranges. True if there are no operations. */
export function isSerializableTxn(request: TxnRequest): boolean {
  return request.success.every(isSerializableRange) && request.failure.every(isSerializableRange);
}

function isRange(op: RequestOp): boolean {
  return op.requestRange !== undefined;
}

function isSerializableRange(op: RequestOp): boolean {
  return op.requestRange?.serializable === true;
}

function checkTxnLevel(request: TxnRequest, opsMax: number, depth: number): void {
  const opsCount = Math.max(request.compare.length, request.success.length, request.failure.length);
  if (opsCount > opsMax || depth > txnDepthMax) throw new KvError('tooManyOps');
  for (const compare of request.compare) {
    if (compare.key.length === 0) throw new KvError('emptyKey');
  }
  for (const op of request.success) checkOp(op, opsMax - opsCount, depth);
  for (const op of request.failure) checkOp(op, opsMax - opsCount, depth);
}

function checkOp(op: RequestOp, opsLeft: number, depth: number): void {
  if (op.requestRange !== undefined) checkRangeRequest(op.requestRange);
  else if (op.requestPut !== undefined) checkPutRequest(op.requestPut);
  else if (op.requestDeleteRange !== undefined) checkDeleteRangeRequest(op.requestDeleteRange);
  else if (op.requestTxn !== undefined) checkTxnLevel(op.requestTxn, opsLeft, depth + 1);
  else throw new KvError('keyNotFound');
}

/**
 * The keys that a list of operations may put and the ranges it may delete, including nested
 * transactions.
 */
interface Touched {
  readonly puts: Set<Key>;
  readonly deletes: KeyIntervals;
}

/** Checks for conflicting keys, skipping the common cases in which no two writes can overlap. */
function checkDuplicates(ops: readonly RequestOp[]): void {
  const hasSeveral = ops.length > 1 || ops[0]?.requestTxn !== undefined;
  if (hasSeveral && mayOverlap(ops, new Set())) collectTouched(ops);
}

/** Returns whether any branch deletes a range or writes a key in `written`, to which it adds. */
function mayOverlap(ops: readonly RequestOp[], written: Set<Key>): boolean {
  for (const { requestPut, requestDeleteRange, requestTxn: txn } of ops) {
    if (txn !== undefined && (mayOverlap(txn.success, written) || mayOverlap(txn.failure, written))) return true;
    if (requestDeleteRange !== undefined && requestDeleteRange.rangeEnd.length > 0) return true;
    const write = requestPut ?? requestDeleteRange;
    if (write === undefined) continue;
    const key = keyOf(write.key);
    if (written.has(key)) return true;
    written.add(key);
  }
  return false;
}

/**
 * Checks that no execution of the list puts a key twice, or both puts and deletes it. Two gaps in
 * etcd's check (observed on 3.5.30) are kept, because clients may rely on them:
 * - Among sibling nested transactions, a put is only checked against earlier deletes. `txn{put a},
 *   txn{delete a}` passes, but the reverse does not.
 * - The open range end `\0` is taken literally, so an open-ended delete conflicts with no put.
 */
function collectTouched(ops: readonly RequestOp[]): Touched {
  const touched: Touched = { puts: new Set(), deletes: new KeyIntervals() };
  for (const { requestDeleteRange } of ops) {
    if (requestDeleteRange === undefined) continue;
    const from = keyOf(requestDeleteRange.key);
    const end = keyOf(requestDeleteRange.rangeEnd);
    touched.deletes.add(from, end === '' ? `${from}\0` : end);
  }
  for (const { requestTxn } of ops) {
    if (requestTxn === undefined) continue;
    const then = collectTouched(requestTxn.success);
    const otherwise = collectTouched(requestTxn.failure);
    for (const key of then.puts) addPut(touched, key);
    for (const key of otherwise.puts) {
      // Only one branch runs, so both may put the same key.
      if (!then.puts.has(key)) addPut(touched, key);
    }
    touched.deletes.addAll(then.deletes);
    touched.deletes.addAll(otherwise.deletes);
  }
  for (const { requestPut } of ops) {
    if (requestPut !== undefined) addPut(touched, keyOf(requestPut.key));
  }
  return touched;
}

function addPut(touched: Touched, key: Key): void {
  if (touched.puts.has(key) || touched.deletes.covers(key)) throw new KvError('duplicateKey');
  touched.puts.add(key);
}
