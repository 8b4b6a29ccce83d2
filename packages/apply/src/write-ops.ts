/**
 * Executes puts and deletes, standalone or in a transaction, including `prev_kv`, `ignore_value`,
 * `ignore_lease` and lease checks. All validation happens before the write transaction begins,
 * because nothing may fail after that.
 */
import { FatalError, invariant, noLease, type Steps } from '@quorate/base';
import type { ReadTxn, WriteTxn } from '@quorate/mvcc';
import {
  type DeleteRangeRequest,
  KvError,
  type OpParts,
  type PutRequest,
  RangeRequest,
  readKeyValueLease,
  readKeyValueValue,
} from '@quorate/proto';
import type { LeaseLookup, ReplicatedStore } from './applier.ts';
import { keyOf, rangeEndOf } from './keys.ts';
import { rangeInSteps } from './range.ts';
import type { ResponseLimit } from './response-limit.ts';

/** The response components for one kind of operation. */
export type PartsOf<Op extends OpParts['op']> = Extract<OpParts, { readonly op: Op }>;

/**
 * Runs `write` in its own write transaction. Any error, even a KvError, is fatal, because the index
 * already holds part of the transaction.
 */
export function inWriteTxn<Request, Parts>(
  store: ReplicatedStore,
  write: (txn: WriteTxn, request: Request, wantsPrevious: boolean) => Parts,
  request: Request,
  wantsPrevious: boolean,
): Parts {
  const txn = store.write();
  try {
    const parts = write(txn, request, wantsPrevious);
    txn.end();
    return parts;
  } catch (error) {
    throw new FatalError('write failed after validation', { revision: store.currentRevision }, { cause: error });
  }
}

/** Like {@link inWriteTxn}, but for long writes that run in steps. */
export function* inLongWriteTxn<Parts>(store: ReplicatedStore, write: (txn: WriteTxn) => Steps<Parts>): Steps<Parts> {
  const txn = store.write();
  try {
    const parts = yield* write(txn);
    txn.end();
    return parts;
  } catch (error) {
    throw new FatalError('write failed after validation', { revision: store.currentRevision }, { cause: error });
  }
}

/** Returns whether the put reuses the value or lease of the previous version. */
export function needsPrevious(request: PutRequest): boolean {
  return request.ignoreValue || request.ignoreLease;
}

/** Throws KvError leaseNotFound. */
export function checkLease(request: PutRequest, leases: LeaseLookup): void {
  if (request.lease !== noLease && !leases.has(request.lease)) throw new KvError('leaseNotFound');
}

/** Throws KvError keyNotFound if the put needs a previous version and `view` has none. */
export function checkPrevious(request: PutRequest, view: ReadTxn): void {
  if (!needsPrevious(request)) return;
  if (view.range(keyOf(request.key), undefined, { countOnly: true }).count === 0) throw new KvError('keyNotFound');
}

/** Executes a put. The result has the previous version if `wantsPrevious` is true. */
export function executePut(txn: WriteTxn, request: PutRequest, wantsPrevious: boolean): PartsOf<'put'> {
  const key = keyOf(request.key);
  if (!wantsPrevious && !needsPrevious(request)) {
    return { op: 'put', revision: txn.put(key, request.value, request.lease), prevKv: undefined };
  }
  const previous = txn.range(key, undefined).rows[0];
  let { value, lease } = request;
  if (needsPrevious(request)) {
    invariant(previous !== undefined, 'put requires a previous version that does not exist');
    if (request.ignoreValue) value = readKeyValueValue(previous);
    if (request.ignoreLease) lease = readKeyValueLease(previous);
  }
  return { op: 'put', revision: txn.put(key, value, lease), prevKv: wantsPrevious ? previous : undefined };
}

/** Executes a delete of a single key. The deleted version is read only within `limit`. */
export function executeDelete(
  txn: WriteTxn,
  request: DeleteRangeRequest,
  limit: ResponseLimit,
): PartsOf<'deleteRange'> {
  const key = keyOf(request.key);
  const prevKvs = request.prevKv && limit.allowsMore() ? txn.range(key, undefined).rows : [];
  limit.addRows(prevKvs);
  const deleted = txn.deleteRange(key, undefined);
  return { op: 'deleteRange', revision: txn.revision, deleted, prevKvs };
}

/**
 * Executes a delete in steps of about `keysMax` keys. The deleted versions are read only within
 * `limit`.
 */
export function* executeDeleteRange(
  txn: WriteTxn,
  request: DeleteRangeRequest,
  limit: ResponseLimit,
  keysMax: number,
): Steps<PartsOf<'deleteRange'>> {
  const end = rangeEndOf(request.rangeEnd);
  if (end === undefined) return executeDelete(txn, request, limit);
  const wantsPrevious = request.prevKv && limit.allowsMore();
  const wanted = RangeRequest.create({ key: request.key, rangeEnd: request.rangeEnd });
  const prevKvs = wantsPrevious ? (yield* rangeInSteps(txn, wanted, keysMax, limit, 'prevKvs')).kvs : [];
  const deleted = yield* txn.deleteInSteps(keyOf(request.key), end, keysMax);
  return { op: 'deleteRange', revision: txn.revision, deleted, prevKvs };
}
