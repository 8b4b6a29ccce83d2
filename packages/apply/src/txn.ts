/**
 * Executes transactions in etcd's order: first all comparisons, then all checks that can reject the
 * request, then the operations of the taken branches, all at one revision. Nested comparisons also
 * see the initial state, while each operation sees the earlier ones. Any error after the first
 * write is fatal.
 *
 * Range operations run in steps of about `keysMax` keys, because 128 operations on large ranges
 * could block the event loop for minutes.
 */
import type { Key, Steps } from '@quorate/base';
import type { ReadTxn, WriteTxn } from '@quorate/mvcc';
import {
  encodeTxnResponse,
  type HeaderPrefix,
  KvError,
  type OpParts,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from '@quorate/proto';
import type { LeaseLookup, Outcome, ReplicatedStore } from './applier.ts';
import { hasKnownSort } from './check.ts';
import { compareAll } from './compare.ts';
import { keyOf, rangeEndOf } from './keys.ts';
import { rangeInSteps, rangeParts } from './range.ts';
import { ResponseLimit } from './response-limit.ts';
import {
  checkLease,
  checkPrevious,
  executeDeleteRange,
  executePut,
  inLongWriteTxn,
  needsPrevious,
} from './write-ops.ts';

/** The branch that a transaction takes, and the branches of its nested transactions in order. */
interface Branch {
  readonly succeeded: boolean;
  readonly ops: readonly RequestOp[];
  readonly nested: readonly Branch[];
}

/** Applies a transaction. If it is rejected, throws KvError without writing anything. */
export function* applyTxn(
  { store, leases }: { readonly store: ReplicatedStore; readonly leases: LeaseLookup },
  request: TxnRequest,
  limit: ResponseLimit,
  keysMax: number,
): Steps<Outcome> {
  const view = store.read();
  const branch = yield* resolve(view, request);
  const checks = new Checks(view, leases);
  checks.check(branch);
  if (!checks.writes) {
    const responses = yield* readBranch(view, branch, limit, keysMax);
    return limit.outcomeOf({ op: 'txn', revision: view.revision, succeeded: branch.succeeded, responses });
  }
  const responses = yield* inLongWriteTxn(store, (txn) => executeBranch(txn, branch, limit, keysMax));
  return limit.outcomeOf({ op: 'txn', revision: store.currentRevision, succeeded: branch.succeeded, responses });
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
  const branch = yield* resolve(view, request);
  new Checks(view, { has: () => true }).check(branch);
  const responses = yield* readBranch(view, branch, limit, keysMax);
  if (limit.isTruncated) return undefined;
  return encodeTxnResponse({ headerPrefix, revision: view.revision, succeeded: branch.succeeded, responses });
}

function* resolve(view: ReadTxn, request: TxnRequest): Steps<Branch> {
  const succeeded = yield* compareAll(view, request.compare);
  const ops = succeeded ? request.success : request.failure;
  const nested: Branch[] = [];
  for (const { requestTxn } of ops) if (requestTxn !== undefined) nested.push(yield* resolve(view, requestTxn));
  return { succeeded, ops, nested };
}

/**
 * Runs every check that can reject a transaction on the taken branches. Requests are validated
 * before they are proposed, but anything that would break execution is checked again, because apply
 * must not assume that entries are valid.
 */
class Checks {
  readonly #view: ReadTxn;
  readonly #leases: LeaseLookup;
  /** Deletes seen so far, in order. */
  readonly #deletes: { readonly from: Key; readonly end: Key | undefined }[] = [];
  /** Whether any operation may write. */
  writes = false;

  constructor(view: ReadTxn, leases: LeaseLookup) {
    this.#view = view;
    this.#leases = leases;
  }

  /**
   * Checks operations in order, as etcd does, because clients can observe which error comes first.
   */
  check({ ops, nested }: Branch): void {
    let nestedSeen = 0;
    for (const op of ops) {
      if (op.requestPut !== undefined) this.#put(op);
      else if (op.requestDeleteRange !== undefined) this.#deleteRange(op);
      else if (op.requestTxn !== undefined) this.check(nested[nestedSeen++]!);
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
    this.#deletes.push({ from: keyOf(request.key), end: rangeEndOf(request.rangeEnd) });
  }

  #wasDeleted(key: Key): boolean {
    return this.#deletes.some(({ from, end }) => {
      if (end === undefined) return key === from;
      return key >= from && (end === '\0' || key < end);
    });
  }
}

function* readBranch(view: ReadTxn, branch: Branch, limit: ResponseLimit, keysMax: number): Steps<OpParts[]> {
  const responses: OpParts[] = [];
  let nestedSeen = 0;
  for (const { requestRange } of branch.ops) {
    if (requestRange !== undefined) {
      if (limit.allowsMore()) responses.push(yield* executeRange(view, requestRange, limit, keysMax));
      continue;
    }
    const nested = branch.nested[nestedSeen++]!;
    const inner = yield* readBranch(view, nested, limit, keysMax);
    responses.push({ op: 'txn', revision: 0, succeeded: nested.succeeded, responses: inner });
  }
  return responses;
}

function* executeBranch(txn: WriteTxn, branch: Branch, limit: ResponseLimit, keysMax: number): Steps<OpParts[]> {
  const responses: OpParts[] = [];
  let nestedSeen = 0;
  for (const op of branch.ops) {
    if (op.requestRange !== undefined) {
      if (limit.allowsMore()) responses.push(yield* executeRange(txn, op.requestRange, limit, keysMax));
    } else if (op.requestPut !== undefined) {
      const parts = executePut(txn, op.requestPut, op.requestPut.prevKv && limit.allowsMore());
      if (parts.prevKv !== undefined) limit.add(parts.prevKv.length);
      responses.push(parts);
    } else if (op.requestDeleteRange !== undefined) {
      responses.push(yield* executeDeleteRange(txn, op.requestDeleteRange, limit, keysMax));
      if (op.requestDeleteRange.rangeEnd.length > 0) yield;
    } else {
      const nested = branch.nested[nestedSeen++]!;
      const inner = yield* executeBranch(txn, nested, limit, keysMax);
      responses.push({ op: 'txn', revision: 0, succeeded: nested.succeeded, responses: inner });
    }
  }
  return responses;
}

/**
 * Executes a range and yields afterward, so that many short ranges do not add up to one long step.
 */
function* executeRange(view: ReadTxn, request: RangeRequest, limit: ResponseLimit, keysMax: number): Steps<OpParts> {
  if (request.rangeEnd.length === 0) {
    const parts = rangeParts(view, request);
    limit.addRows(parts.kvs);
    return parts;
  }
  const parts = yield* rangeInSteps(view, request, keysMax, limit);
  yield;
  return parts;
}
