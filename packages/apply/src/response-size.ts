/**
 * Estimates the size of a write's response from the index, before it is proposed. Reads whose size
 * the index does not show count as empty, so that no write is rejected on a guess.
 */
import type { Key } from '@quorate/base';
import type { ReadTxn } from '@quorate/mvcc';
import {
  type DeleteRangeRequest,
  type InternalRaftRequest,
  type PutRequest,
  type RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  type RequestOp,
  type TxnRequest,
} from '@quorate/proto';
import { compareAll } from './compare.ts';
import { intervalEndOf, KeyIntervals } from './key-intervals.ts';
import { keyOf, rangeEndOf } from './keys.ts';
import { hasFilter } from './range.ts';
import { partBytes } from './response.ts';
import { rowOverheadBytes } from './response-limit.ts';

/** An upper bound on a record without its key and value. */
const metadataBytes = 48;

/**
 * Returns the size of the response to `request`, and stops counting beyond `bytesMax`. A
 * transaction counts as its larger branch if that fits, and otherwise as the one that would run now.
 */
export function responseSizeOf(view: ReadTxn, request: InternalRaftRequest, bytesMax: number): number {
  const largestBytes = new SizeCounter(view, bytesMax, false).write(request);
  if (largestBytes <= bytesMax || request.txn === undefined) return largestBytes;
  return new SizeCounter(view, bytesMax, true).write(request);
}

/** One is allocated per write, so it uses the `private` keyword instead of # fields. */
class SizeCounter {
  private bytes = 0;
  /** The ranges that earlier operations of this branch delete. What a later one finds there is unknown. */
  private deleted: KeyIntervals | undefined = undefined;
  /** The same for each enclosing branch that has any. */
  private readonly deletedOutside: KeyIntervals[] = [];
  private readonly view: ReadTxn;
  private readonly bytesMax: number;
  private readonly compares: boolean;

  constructor(view: ReadTxn, bytesMax: number, compares: boolean) {
    this.view = view;
    this.bytesMax = bytesMax;
    this.compares = compares;
  }

  write({ put, deleteRange, txn }: InternalRaftRequest): number {
    this.bytes = partBytes;
    if (put !== undefined) this.put(put);
    else if (deleteRange !== undefined) this.deleteRange(deleteRange);
    else if (txn !== undefined) this.txn(txn);
    return this.bytes;
  }

  private txn({ compare, success, failure }: TxnRequest): void {
    // Comparisons that take more than a step are left to apply.
    const outcome = this.compares ? compareAll(this.view, compare).next() : undefined;
    if (outcome?.done === true) {
      this.branch(outcome.value ? success : failure);
      return;
    }
    const { bytes, deleted } = this;
    if (deleted !== undefined) this.deletedOutside.push(deleted);
    this.deleted = undefined;
    this.branch(success);
    const { bytes: successBytes, deleted: successDeleted } = this;
    this.bytes = bytes;
    this.deleted = undefined;
    this.branch(failure);
    this.bytes = this.compares ? Math.min(this.bytes, successBytes) : Math.max(this.bytes, successBytes);
    if (deleted !== undefined) this.deletedOutside.pop();
    this.deleted = join(join(deleted, successDeleted), this.deleted);
  }

  private branch(ops: readonly RequestOp[]): void {
    for (const { requestPut, requestDeleteRange, requestRange, requestTxn } of ops) {
      this.bytes += partBytes;
      if (requestPut !== undefined) this.put(requestPut);
      else if (requestDeleteRange !== undefined) this.deleteRange(requestDeleteRange);
      else if (requestRange !== undefined) this.range(requestRange);
      else if (requestTxn !== undefined) this.txn(requestTxn);
    }
  }

  private put({ key, prevKv }: PutRequest): void {
    if (prevKv) this.rows(keyOf(key), undefined);
  }

  private deleteRange({ key, rangeEnd, prevKv }: DeleteRangeRequest): void {
    const end = rangeEndOf(rangeEnd);
    if (prevKv) this.rows(keyOf(key), end);
    if (end === undefined) return;
    this.deleted ??= new KeyIntervals();
    this.deleted.add(keyOf(key), intervalEndOf(keyOf(key), end));
  }

  private range(request: RangeRequest): void {
    const { key, rangeEnd, revision, limit, countOnly, sortTarget, sortOrder } = request;
    const isInKeyOrder = sortTarget === RangeRequestSortTarget.KEY && sortOrder !== RangeRequestSortOrder.DESCEND;
    if (countOnly || hasFilter(request) || (limit > 0 && !isInKeyOrder)) return;
    if (revision > this.view.revision || (revision > 0 && revision < this.view.compactRevision)) return;
    this.rows(keyOf(key), rangeEndOf(rangeEnd), request);
  }

  private rows(
    from: Key,
    end: Key | undefined,
    { revision = 0, limit = 0, keysOnly }: Partial<RangeRequest> = {},
  ): void {
    if (revision <= 0 && this.mayBeDeleted(from, intervalEndOf(from, end))) return;
    let count = 0;
    const visit = (keyBytes: number, recordBytes: number): boolean => {
      this.bytes += rowOverheadBytes + (keysOnly ? Math.min(keyBytes + metadataBytes, recordBytes) : recordBytes);
      return ++count !== limit && this.bytes <= this.bytesMax;
    };
    this.view.sizes(from, end, visit, revision);
  }

  private mayBeDeleted(from: Key, to: Key): boolean {
    return this.deleted?.overlaps(from, to) || this.deletedOutside.some((ranges) => ranges.overlaps(from, to));
  }
}

/** Returns the union, for which it may modify `a`. */
function join(a: KeyIntervals | undefined, b: KeyIntervals | undefined): KeyIntervals | undefined {
  if (b !== undefined) a?.addAll(b);
  return a ?? b;
}
