/**
 * Executes range requests, standalone or in a transaction: limit, sorting, revision filters,
 * `keys_only` and `count_only`. Stored records are copied into the response verbatim. Filters and
 * sorting use the index, so only the returned rows are read, unless the sort target is the value.
 *
 * The request determines which keys are visited:
 *
 * | filters | sort target | order | keys visited | then |
 * |---|---|---|---|---|
 * | no | key | any | limit, in that order | – |
 * | no | other | none | limit + 1, by key | sort ascending, truncate |
 * | no | other | given | all | sort, truncate |
 * | yes | key | any | until limit + 1 match | filter, truncate |
 * | yes | other | any | all | filter, sort, truncate |
 *
 * The second row follows etcd (server/etcdserver/txn), which applies the limit before sorting when
 * no order is given.
 *
 * Sorting is stable: ties stay in ascending key order in both directions. etcd does not guarantee
 * this, but behaves the same for short responses.
 */
import type { Key, Steps } from '@quorate/base';
import type {
  CreateOrderQuery,
  KeyVersion,
  RangeOptions,
  RangeRest,
  RangeResult,
  ReadTxn,
  StoredVersion,
} from '@quorate/mvcc';
import {
  encodeRangeResponse,
  type HeaderPrefix,
  KvError,
  keyValueWithoutValue,
  type OpParts,
  PackedRows,
  type RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  type RowsField,
  readKeyValueValue,
} from '@quorate/proto';
import { hasKnownSort } from './check.ts';
import { keyOf, rangeEndOf } from './keys.ts';
import { type ResponseLimit, rowOverheadBytes, sizeOfRows } from './response-limit.ts';
import { RowSorter } from './row-sorter.ts';

/** The components of a range response. */
type RangeOp = Extract<OpParts, { readonly op: 'range' }>;
/** A range response with a buffer for each row. */
export type UnpackedRangeOp = Omit<RangeOp, 'kvs'> & { readonly kvs: readonly Buffer[] };

/** A queue's end is read in one step. etcd's clients ask for one key, and `withLock` for two. */
const queueEndLimitMax = 2;

/** Returns the encoded RangeResponse. Throws KvError compacted, futureRev or invalidSortOption. */
export function rangeResponse(view: ReadTxn, request: RangeRequest, headerPrefix: HeaderPrefix): Buffer {
  const { revision, kvs, more, count } = rangeParts(view, request);
  return encodeRangeResponse({ headerPrefix, revision, kvs, more, count });
}

/** Whether `request` asks for the complete current record of one key. */
export function isPointRead(request: RangeRequest): boolean {
  return request.rangeEnd.length === 0 && request.revision <= 0 && isPlain(request);
}

/** Executes a range in one step. Throws the same errors as {@link rangeResponse}. */
export function rangeParts(view: ReadTxn, request: RangeRequest): UnpackedRangeOp {
  if (!isPlain(request)) {
    const scan = new RangeScan(view, request);
    scan.step();
    return scan.parts();
  }
  const { revision, limit } = request;
  const options = revision === 0 && limit === 0 ? undefined : { revision, limit };
  const result = view.range(keyOf(request.key), rangeEndOf(request.rangeEnd), options);
  const { rows, count } = result;
  return { op: 'range', revision: result.revision, kvs: rows, more: limit > 0 && count > limit, count };
}

/** Bytes of records read in one step of a range. */
const stepBytesMax = 256 * 1024;

/** Memory for the values that a sort compares: this much, or a share of a larger response limit. */
const sortBytesMin = 8 * 1024 * 1024;
const sortShare = 1 / 4;
/** The size of a record with a one-byte key, no value and one-byte revisions. */
const recordBytesMin = 9;

/** The rows of a step are packed if there are this many, and their average size is below the limit. */
const packing = { rowsMin: 4, rowBytesMax: 2048 } as const;

/**
 * {@link rangeParts} in steps of about `keysMax` keys. It stops early if it exceeds `limit`. Small
 * rows are packed for the response's `field`, so that they take about the memory that `limit` counts.
 */
export function* rangeInSteps(
  view: ReadTxn,
  request: RangeRequest,
  keysMax: number,
  limit: ResponseLimit,
  field: RowsField = 'kvs',
): Steps<RangeOp> {
  const scan = new RangeScan(view, request, limit.bytesMax);
  const kvs: (Buffer | PackedRows)[] = [];
  for (let isFirst = true; limit.allowsMore(scan.unreadBytesMin); isFirst = false) {
    const isDone = scan.step({ sizeBytesMax: stepBytesMax, keysMax });
    const rows = scan.take();
    limit.addRows(rows, scan.sorterBytes);
    const isSmall = rows.length >= packing.rowsMin && sizeOfRows(rows) < rows.length * packing.rowBytesMax;
    if (isSmall) kvs.push(new PackedRows(rows, field));
    else for (const row of rows) kvs.push(row);
    if (isDone) break;
    yield;
    if (!isFirst || limit.bytesMax === Number.POSITIVE_INFINITY) continue;
    // The index shows whether a long range fits, which avoids reading rows only to discard them.
    const totalBytes = yield* measureRange(view, request, keysMax, limit.bytesMax);
    limit.allowsMore(totalBytes - sizeOfRows(rows));
  }
  return { op: 'range', revision: scan.revision, kvs, ...scan.summary };
}

/**
 * Returns the size of a response's rows from the index, or 0 if the request filters, sorts or trims
 * them. It stops counting beyond `bytesMax`. Throws KvError compacted or futureRev.
 */
export function* measureRange(view: ReadTxn, request: RangeRequest, keysMax: number, bytesMax: number): Steps<number> {
  if (!isPlain(request)) return 0;
  const { revision } = request;
  const end = rangeEndOf(request.rangeEnd);
  let limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
  let bytes = 0;
  for (let from = keyOf(request.key); ; yield) {
    const { rows, next } = view.versions(from, end, { revision, limit, keysMax, skipCount: true });
    for (const { sizeBytes } of rows) bytes += rowOverheadBytes + sizeBytes;
    limit -= rows.length;
    if (next === undefined || limit === 0 || bytes > bytesMax) return bytes;
    from = next;
  }
}

/** Work limits for one step of a scan. */
export interface ScanStep {
  /** Approximate maximum size of the records read. */
  readonly sizeBytesMax?: number;
  /** Maximum number of keys visited or rows sorted. */
  readonly keysMax?: number;
}

/**
 * An incremental range scan, for responses too large for one event loop iteration. Call
 * {@link step} until it returns true, and {@link take} rows between steps or at the end. All steps
 * read the same revision. If a compaction passes that revision, the scan fails with `compacted`.
 */
export class RangeScan {
  readonly #view: ReadTxn;
  readonly #request: RangeRequest;
  readonly #descending: boolean;
  /** Whether the order differs from the store's key order. */
  readonly #isSorted: boolean;
  readonly #sortBytesMax: number;
  /** Created once the number of keys is known. */
  #sorter: RowSorter | undefined;
  /** Number of sorted rows that have been read. */
  #fetched = 0;
  readonly #filtered: boolean;
  /** Maximum number of rows in the response. */
  readonly #most: number;
  #key: Key;
  #end: Key | undefined;
  /** Number of rows left to read from the store, or 0 for no limit. */
  #limit: number;
  /** Response rows in order, of which those from `#taken` on are not yet taken. */
  #ready: Buffer[] = [];
  #taken = 0;
  /** Rows that passed the filters. */
  #passed = 0;
  #headerRevision = 0;
  #count = 0;
  #isCounted = false;
  #counting: Steps<number> | undefined;
  #phase: 'start' | 'rows' | 'count' | 'sort' | 'fetch' | 'done' = 'start';

  /** `responseBytesMax` scales the memory for sorting. Throws KvError invalidSortOption. */
  constructor(view: ReadTxn, request: RangeRequest, responseBytesMax: number = Number.POSITIVE_INFINITY) {
    if (!hasKnownSort(request)) throw new KvError('invalidSortOption');
    const byKey = request.sortTarget === RangeRequestSortTarget.KEY;
    const isDescending = request.sortOrder === RangeRequestSortOrder.DESCEND;
    const limit = Math.max(request.limit, 0);
    this.#view = view;
    this.#request = request;
    this.#descending = byKey && isDescending;
    this.#isSorted = !byKey;
    this.#sortBytesMax = Math.max(sortBytesMin, responseBytesMax * sortShare);
    this.#filtered = hasFilter(request);
    this.#most = limit === 0 ? Number.POSITIVE_INFINITY : limit;
    this.#key = keyOf(request.key);
    this.#end = rangeEndOf(request.rangeEnd);
    if (this.#filtered || limit === 0) this.#limit = 0;
    else if (byKey) this.#limit = limit;
    else this.#limit = request.sortOrder === RangeRequestSortOrder.NONE ? limit + 1 : 0;
  }

  /**
   * Runs one step, by default without limits. Returns true once all rows are read and sorted.
   * Throws KvError compacted or futureRev.
   */
  step(limits: ScanStep = {}): boolean {
    if (this.#phase === 'start') this.#begin(limits.keysMax);
    if (this.#phase === 'count') this.#countStep();
    // Start reading in the step that finishes the count, since counting is comparatively cheap.
    if (this.#phase === 'rows') this.#read(limits);
    else if (this.#phase === 'sort') this.#sortStep(limits);
    if (this.#phase === 'fetch') this.#fetch(limits);
    return this.#phase === 'done';
  }

  /**
   * Runs one step of counting, without reading a row of {@link rest}. Returns true once `rest` is
   * known. Throws KvError compacted or futureRev.
   */
  count(keysMax: number): boolean {
    if (this.#isSorted || this.#filtered || this.#end === undefined) return true;
    if (this.#phase === 'start') this.#begin(keysMax);
    if (this.#phase === 'count') this.#countStep();
    else this.#counted(this.#view.range(this.#key, this.#end, { countOnly: true }));
    return this.#isCounted;
  }

  /**
   * The unread remainder of the range, for a caller that reads it without further steps. Undefined
   * unless its rows go into the response unfiltered and in store order.
   */
  get rest(): RangeRest | undefined {
    if (this.#phase !== 'rows' || !this.#isCounted) return undefined;
    if (this.#isSorted || this.#filtered || this.#request.countOnly) return undefined;
    return {
      key: this.#key,
      end: this.#end === '\0' ? undefined : this.#end,
      at: this.#at,
      limit: this.#limit,
      descending: this.#descending,
    };
  }

  /** Removes and returns up to `most` response rows that are ready. */
  take(most: number = Number.POSITIVE_INFINITY): Buffer[] {
    const from = this.#taken;
    const end = from + Math.min(most, this.readyCount);
    const rows = this.#ready.slice(from, end);
    this.#taken = end;
    if (this.readyCount === 0) {
      this.#ready = [];
      this.#taken = 0;
    }
    return rows;
  }

  /** Number of rows that {@link take} can return. */
  get readyCount(): number {
    return this.#ready.length - this.#taken;
  }

  /** A lower bound on the size of the rows that are selected but not yet read. */
  get unreadBytesMin(): number {
    return ((this.#sorter?.length ?? 0) - this.#fetched) * (rowOverheadBytes + recordBytesMin);
  }

  /** The memory that is used for sorting. */
  get sorterBytes(): number {
    return this.#sorter?.sizeBytes ?? 0;
  }

  /** The store's revision; known after the first step. */
  get revision(): number {
    return this.#headerRevision;
  }

  /**
   * The total key count, and whether the limit truncated the response. Valid once {@link step} has
   * returned true.
   */
  get summary(): { readonly count: number; readonly more: boolean } {
    // Filters are applied here, so use the local match count. Otherwise, use the store's count.
    const total = this.#filtered ? this.#passed : this.#count;
    return { count: this.#count, more: !this.#request.countOnly && total > this.#most };
  }

  /**
   * Returns the complete response. Call it once, after {@link step} has returned true and without
   * calling {@link take} first.
   */
  parts(): UnpackedRangeOp {
    return { op: 'range', revision: this.#headerRevision, kvs: this.take(), ...this.summary };
  }

  /**
   * Starts the scan. Old revisions are counted incrementally first, because keys changed since then
   * must be visited one by one, and no step's cost may depend on the size of the range.
   */
  #begin(keysMax: number | undefined): void {
    if (this.#readQueueEnd()) return;
    const { revision } = this.#request;
    if (keysMax === undefined || revision <= 0 || this.#end === undefined) {
      this.#phase = 'rows';
      return;
    }
    this.#counting = this.#view.countInSteps(this.#key, this.#end, revision, keysMax);
    this.#phase = 'count';
  }

  /** Serves the reads of lock and election queues without a scan. Returns false for other reads. */
  #readQueueEnd(): boolean {
    const query = queueEndQuery(this.#request);
    const found = query && this.#view.rangeByCreation(query);
    if (found === undefined) return false;
    this.#headerRevision = this.#view.revision;
    this.#count = found.count;
    for (const row of found.rows) this.#keep(row);
    this.#passed = found.rows.length + Number(found.more);
    this.#phase = 'done';
    return true;
  }

  #countStep(): void {
    const { done, value } = this.#counting!.next();
    this.#headerRevision = this.#view.revision;
    if (done !== true) return;
    this.#count = value;
    this.#isCounted = true;
    this.#phase = this.#request.countOnly ? 'done' : 'rows';
  }

  /** The revision that is read; known after the first step. */
  get #at(): number {
    return this.#request.revision > 0 ? this.#request.revision : this.#headerRevision;
  }

  #read(limits: ScanStep): void {
    const { revision, countOnly, sortTarget } = this.#request;
    const readsRows = !this.#isSorted || sortTarget === RangeRequestSortTarget.VALUE;
    const options: RangeOptions = {
      revision,
      limit: this.#limit,
      sizeBytesMax: readsRows ? limits.sizeBytesMax : undefined,
      keysMax: countOnly ? undefined : limits.keysMax,
      countOnly,
      skipCount: this.#isCounted,
      descending: this.#descending,
    };
    if (this.#isSorted || this.#filtered) {
      const result = this.#counted(this.#view.versions(this.#key, this.#end, options));
      for (const version of result.rows) if (passes(version, this.#request)) this.#select(version);
      this.#advance(result, limits);
    } else {
      const result = this.#counted(this.#view.range(this.#key, this.#end, options));
      for (const row of result.rows) this.#keep(row);
      this.#advance(result, limits);
    }
  }

  #counted<Row>(result: RangeResult<Row>): RangeResult<Row> {
    if (this.#isCounted) return result;
    this.#headerRevision = result.revision;
    this.#count = result.count;
    this.#isCounted = true;
    return result;
  }

  #select(version: StoredVersion): void {
    this.#passed++;
    if (!this.#isSorted) {
      if (this.#passed <= this.#most) this.#keep(this.#view.recordOf(version.id, this.#at));
      return;
    }
    this.#sorter ??= new RowSorter({
      target: this.#request.sortTarget,
      descending: this.#request.sortOrder === RangeRequestSortOrder.DESCEND,
      capacity: Math.min(this.#count, this.#most),
      valueBytesMax: this.#sortBytesMax,
      valueOf: (id) => readKeyValueValue(this.#view.recordOf(id, this.#at)),
    });
    this.#sorter.add(version);
  }

  #keep(row: Buffer): void {
    this.#ready.push(this.#request.keysOnly ? keyValueWithoutValue(row) : row);
  }

  #advance({ rows, next }: RangeResult<unknown>, limits: ScanStep): void {
    const isFull = this.#limit > 0 && rows.length >= this.#limit;
    // One extra match is enough to set `more`, so a filtered scan can stop there.
    const isFound = !this.#isSorted && this.#passed > this.#most;
    if (next === undefined || isFull || isFound) {
      this.#allRead(limits);
      return;
    }
    if (this.#limit > 0) this.#limit -= rows.length;
    if (this.#descending) this.#end = `${next}\0`;
    else this.#key = next;
  }

  #allRead({ sizeBytesMax, keysMax }: ScanStep): void {
    this.#phase = this.#sorter === undefined ? 'done' : 'sort';
    // Sort short responses in the same step, since yielding would cost more.
    const isShort = this.#sorter !== undefined && (keysMax === undefined || this.#sorter.length <= shortSort);
    if (isShort) this.#sortStep(sizeBytesMax === undefined ? {} : { sizeBytesMax });
  }

  #sortStep({ keysMax, sizeBytesMax }: ScanStep): void {
    if (this.#sorter!.step(keysMax, sizeBytesMax)) this.#phase = 'fetch';
  }

  /** Reads the next rows in sorted order. */
  #fetch({ sizeBytesMax = Number.POSITIVE_INFINITY, keysMax = Number.POSITIVE_INFINITY }: ScanStep): void {
    const sorter = this.#sorter!;
    const end = Math.min(sorter.length, this.#fetched + keysMax);
    for (let sizeBytes = 0; this.#fetched < end && sizeBytes < sizeBytesMax; ) {
      const row = this.#view.recordOf(sorter.idAt(this.#fetched++), this.#at);
      sizeBytes += row.length;
      this.#keep(row);
    }
    if (this.#fetched === sorter.length) this.#phase = 'done';
  }
}

/** Maximum number of rows that are sorted in the step that reads them. */
const shortSort = 1_024;

/** Returns whether a request uses only key, end, revision and limit, which is the common case. */
function isPlain(request: RangeRequest): boolean {
  return (
    request.sortTarget === RangeRequestSortTarget.KEY &&
    request.sortOrder === RangeRequestSortOrder.NONE &&
    !request.keysOnly &&
    !request.countOnly &&
    !hasFilter(request)
  );
}

/**
 * Returns whether any revision filter is set. 0 disables a filter; any other value, even a negative
 * one, is a bound.
 */
export function hasFilter(request: RangeRequest): boolean {
  return (
    request.minModRevision !== 0 ||
    request.maxModRevision !== 0 ||
    request.minCreateRevision !== 0 ||
    request.maxCreateRevision !== 0
  );
}

/**
 * Returns the query for a request of the oldest or newest keys, with which lock and election clients
 * read their queues. Returns undefined for any other request.
 */
function queueEndQuery(request: RangeRequest): CreateOrderQuery | undefined {
  const { sortTarget, sortOrder, limit, maxCreateRevision } = request;
  if (sortTarget !== RangeRequestSortTarget.CREATE || sortOrder === RangeRequestSortOrder.NONE) return undefined;
  if (limit < 1 || limit > queueEndLimitMax || request.countOnly || request.revision !== 0) return undefined;
  if (request.minCreateRevision !== 0 || request.minModRevision !== 0 || request.maxModRevision !== 0) return undefined;
  const end = rangeEndOf(request.rangeEnd);
  if (end === undefined) return undefined;
  return {
    key: keyOf(request.key),
    end,
    descending: sortOrder === RangeRequestSortOrder.DESCEND,
    limit,
    maxCreateRevision: maxCreateRevision === 0 ? Number.POSITIVE_INFINITY : maxCreateRevision,
  };
}

function passes({ modRevision, createRevision }: KeyVersion, request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  if (minModRevision !== 0 && modRevision < minModRevision) return false;
  if (maxModRevision !== 0 && modRevision > maxModRevision) return false;
  if (minCreateRevision !== 0 && createRevision < minCreateRevision) return false;
  return maxCreateRevision === 0 || createRevision <= maxCreateRevision;
}
