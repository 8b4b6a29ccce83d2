/**
 * Executes transactions in etcd's order: first all comparisons, then all checks that can reject the
 * request, then the operations of the taken branches, all at one revision. Nested comparisons also
 * see the initial state, while each operation sees the earlier ones. Any error after the first
 * write is fatal.
 *
 * Range operations run in steps of about `keysMax` keys, because many operations on large ranges
 * could block the event loop for minutes.
 */
import type { Key, Steps } from '@quorate/base';
import type { ReadTxn, WriteTxn } from '@quorate/mvcc';
import {
  type DeleteRangeRequest,
  encodeTxnResponse,
  type HeaderPrefix,
  KvError,
  type OpParts,
  type PutRequest,
  type RangeRequest,
  RequestOp,
  type TxnRequest,
} from '@quorate/proto';
import type { LeaseLookup, Outcome, ReplicatedStore } from './applier.ts';
import { hasKnownSort } from './check.ts';
import { compareAll, compareKeys, keyOpsPerStep } from './compare.ts';
import { intervalEndOf, KeyIntervals } from './key-intervals.ts';
import { keyOf, rangeEndOf } from './keys.ts';
import { rangeInSteps, rangeParts } from './range.ts';
import { ResponseLimit } from './response-limit.ts';
import {
  checkLease,
  checkPrevious,
  executeDelete,
  executeDeleteRange,
  executePut,
  inLongWriteTxn,
  needsPrevious,
  type PartsOf,
} from './write-ops.ts';

/** An operation, and the place of its response in the transaction that contains it. */
interface Operation {
  readonly op: RequestOp;
  readonly responses: OpParts[];
  readonly at: number;
}

/** What a transaction does, given the results of all its comparisons. */
interface Plan {
  /** The ranges, puts and deletes of the taken branches at all nesting levels, in order. */
  readonly operations: readonly Operation[];
  readonly succeeded: boolean;
  /** Complete once every operation has added its response. */
  readonly responses: readonly OpParts[];
}

/** Applies a transaction. If it is rejected, throws KvError without writing anything. */
export function* applyTxn(
  { store, leases }: { readonly store: ReplicatedStore; readonly leases: LeaseLookup },
  request: TxnRequest,
  limit: ResponseLimit,
  keysMax: number,
): Steps<Outcome> {
  const view = store.read();
  const { operations, succeeded, responses } = yield* plan(view, request);
  const checks = new Checks(view, leases);
  checks.check(operations);
  if (checks.writes) yield* inLongWriteTxn(store, (txn) => execute(txn, txn, operations, limit, keysMax));
  else yield* execute(view, undefined, operations, limit, keysMax);
  const revision = checks.writes ? store.currentRevision : view.revision;
  return limit.outcomeOf({ op: 'txn', revision, succeeded, responses });
}

/**
 * Executes a read-only transaction (see isReadonlyTxn) outside the log. Returns the encoded
 * TxnResponse, or undefined if it exceeds `limit`. Throws KvError compacted or futureRev.
 */
export function* readonlyTxnResponse(
  view: ReadTxn,
  request: TxnRequest,
  headerPrefix: HeaderPrefix,
  keysMax: number,
  limit: ResponseLimit = new ResponseLimit(Number.POSITIVE_INFINITY),
): Steps<Buffer | undefined> {
  const { operations, succeeded, responses } = yield* plan(view, request);
  new Checks(view, { has: () => true }).check(operations);
  yield* execute(view, undefined, operations, limit, keysMax);
  if (limit.isTruncated) return undefined;
  return encodeTxnResponse({ headerPrefix, revision: view.revision, succeeded, responses });
}

/**
 * Evaluates all comparisons. It uses a stack instead of recursion, because a generator for each
 * nested transaction would take more memory than its operations.
 */
function* plan(view: ReadTxn, request: TxnRequest): Steps<Plan> {
  const operations: Operation[] = [];
  const outermost: OpParts[] = new Array(1);
  const stack: Operation[] = [{ op: RequestOp.create({ requestTxn: request }), responses: outermost, at: 0 }];
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    const txn = next.op.requestTxn;
    if (txn === undefined) {
      operations.push(next);
      continue;
    }
    const succeeded = compareKeys(view, txn.compare) ?? (yield* compareAll(view, txn.compare));
    const ops = succeeded ? txn.success : txn.failure;
    const responses: OpParts[] = new Array(ops.length);
    next.responses[next.at] = { op: 'txn', revision: 0, succeeded, responses };
    for (let at = ops.length - 1; at >= 0; at--) stack.push({ op: ops[at]!, responses, at });
  }
  const { succeeded, responses } = outermost[0] as PartsOf<'txn'>;
  return { operations, succeeded, responses };
}

/**
 * Runs every check that can reject a transaction on the taken branches. Requests are validated
 * before they are proposed, but anything that would break execution is checked again, because apply
 * must not assume that entries are valid.
 */
class Checks {
  readonly #view: ReadTxn;
  readonly #leases: LeaseLookup;
  /** The deletes seen so far that are not in `#deleted`, which few transactions need. */
  readonly #deletes: DeleteRangeRequest[] = [];
  #deleted: KeyIntervals | undefined;
  /** Whether any operation may write. */
  writes = false;

  constructor(view: ReadTxn, leases: LeaseLookup) {
    this.#view = view;
    this.#leases = leases;
  }

  /**
   * Checks operations in order, as etcd does, because clients can observe which error comes first.
   */
  check(operations: readonly Operation[]): void {
    for (const { op } of operations) {
      if (op.requestPut !== undefined) this.#put(op);
      else if (op.requestDeleteRange !== undefined) this.#deleteRange(op);
      else if (op.requestRange !== undefined) this.#range(op.requestRange);
      else throw new KvError('keyNotFound');
    }
  }

  /**
   * Checks a range operation. Unlike in a plain range, a negative revision is rejected if it is
   * below the compact revision, which is -1 before the first compaction. This matches etcd (issue
   * 13871).
   */
  #range(request: RangeRequest): void {
    if (request.key.length === 0) throw new KvError('emptyKey');
    if (!hasKnownSort(request)) throw new KvError('invalidSortOption');
    const { revision } = request;
    if (revision === 0) return;
    if (revision > this.#view.revision) throw new KvError('futureRev');
    if (revision < this.#view.compactRevision) throw new KvError('compacted');
  }

  #put({ requestPut }: RequestOp): void {
    const request = requestPut!;
    this.writes = true;
    if (request.key.length === 0) throw new KvError('emptyKey');
    checkLease(request, this.#leases);
    if (needsPrevious(request)) {
      checkPrevious(request, this.#view);
      // The duplicate key check misses deletes with a range end of "\0". etcd 3.5 panics in this
      // case.
      if (this.#wasDeleted(keyOf(request.key))) throw new KvError('keyNotFound');
    }
  }

  #deleteRange({ requestDeleteRange }: RequestOp): void {
    const request = requestDeleteRange!;
    this.writes = true;
    if (request.key.length === 0) throw new KvError('emptyKey');
    this.#deletes.push(request);
  }

  #wasDeleted(key: Key): boolean {
    for (const { key: start, rangeEnd } of this.#deletes.splice(0)) {
      const from = keyOf(start);
      this.#deleted ??= new KeyIntervals();
      this.#deleted.add(from, intervalEndOf(from, rangeEndOf(rangeEnd)));
    }
    return this.#deleted?.covers(key) ?? false;
  }
}

/**
 * Runs the operations and stores their responses, except for the reads beyond `limit`. `txn` is
 * the same as `view` if any operation writes. It yields after each operation on a range, so that
 * many short ranges do not add up to one long step, and after every `keyOpsPerStep` operations.
 */
function* execute(
  view: ReadTxn,
  txn: WriteTxn | undefined,
  operations: readonly Operation[],
  limit: ResponseLimit,
  keysMax: number,
): Steps<void> {
  // In a generator, for...of allocates an object per iteration.
  for (let i = 0; i < operations.length; i++) {
    if (i > 0 && i % keyOpsPerStep === 0) yield;
    const { op, responses, at } = operations[i]!;
    const { requestRange: range, requestPut: put, requestDeleteRange: deletion } = op;
    if (put !== undefined) {
      responses[at] = putKey(txn!, put, limit);
    } else if (deletion !== undefined) {
      const isRange = deletion.rangeEnd.length > 0;
      responses[at] = isRange
        ? yield* executeDeleteRange(txn!, deletion, limit, keysMax)
        : executeDelete(txn!, deletion, limit);
      if (isRange) yield;
    } else if (limit.allowsMore()) {
      const isRange = range!.rangeEnd.length > 0;
      responses[at] = isRange ? yield* rangeInSteps(view, range!, keysMax, limit) : readKey(view, range!, limit);
      if (isRange) yield;
    }
  }
}

function putKey(txn: WriteTxn, request: PutRequest, limit: ResponseLimit): OpParts {
  const parts = executePut(txn, request, request.prevKv && limit.allowsMore());
  if (parts.prevKv !== undefined) limit.add(parts.prevKv.length);
  return parts;
}

function readKey(view: ReadTxn, request: RangeRequest, limit: ResponseLimit): OpParts {
  const parts = rangeParts(view, request);
  limit.addRows(parts.kvs);
  return parts;
}
