/**
 * Collects and sorts a bounded run of keys when a store opens. Keys are stored contiguously and
 * sorted as 64-bit integers, each holding the five key bytes after the common prefix and the row
 * number. Rows that tie on those bytes are sorted recursively. This sorts a million keys ten times
 * faster than string comparisons, which miss the cache at every step.
 *
 * A sorted run is rewritten in key order while it is still in the CPU cache. Merging the runs then
 * reads memory sequentially, so its cost per row hardly grows with the store.
 */
import { invariant } from '@quorate/base';
import { type KeySlice, packedMax } from './packed-keys.ts';
import type { VersionTable } from './version-table.ts';

/** Maximum rows per run. Sorting a run blocks the event loop for a few milliseconds. */
export const runRowsMax: number = 1 << 16;
/** Maximum total key size per run. */
const runBytesMax = 4 * 1024 * 1024;

/** Ranges up to this length use insertion sort, which is cheaper than building their sort keys. */
const insertionSortMax = 8;
/** Bits of a sort key that hold the row number. The other 40 hold key bytes. */
const rowBits = 24;
const rowMask = (1 << rowBits) - 1;

/** Rows [lo, hi) of a run in sorted order, which share their first `depth` bytes. */
interface SortRange {
  readonly lo: number;
  readonly hi: number;
  readonly depth: number;
}

/** The rows of a run, ordered by key and then by revision. */
export interface SortedRun {
  /** All keys, concatenated. */
  readonly bytes: Buffer;
  /** Start offset of each row's key, plus the end offset of the last. */
  readonly starts: Uint32Array;
  /** Ids of the versions that the rows describe, complemented for tombstones. */
  readonly values: Int32Array;
  readonly mains: Float64Array;
}

/** Row keys in revision order, each at most {@link packedMax} bytes long. */
export class KeyRun {
  /** All keys, concatenated. */
  readonly #bytes: Buffer;
  readonly #rowsMax: number;
  /** Start offset of each row's key, plus the end offset of the last. */
  readonly #starts: Uint32Array;
  /** Ids of the versions that the rows describe. */
  readonly #ids: Int32Array;
  #count = 0;
  /** Length of the prefix shared by all keys. */
  #shared = 0;
  /**
   * The sort key of each row: five key bytes and the row number. After sorting, only the row
   * numbers matter.
   */
  readonly #numbers: BigUint64Array;
  /** A 32-bit view of the sort keys, with the low half of each first. */
  readonly #halves: Uint32Array;

  /** Holds up to `rowsMax` rows. */
  constructor(rowsMax: number) {
    invariant(rowsMax <= rowMask, 'run has too many rows for its sort keys', { rowsMax });
    this.#rowsMax = rowsMax;
    this.#bytes = Buffer.allocUnsafeSlow(Math.min(runBytesMax, rowsMax * packedMax));
    this.#starts = new Uint32Array(rowsMax + 1);
    this.#ids = new Int32Array(rowsMax);
    // Assumes a little-endian host, as the LMDB file format does, so the low half comes first.
    this.#numbers = new BigUint64Array(rowsMax);
    this.#halves = new Uint32Array(this.#numbers.buffer);
  }

  /** Returns whether a key of `keyBytes` bytes fits in this run. */
  fits(keyBytes: number): boolean {
    return this.#count < this.#rowsMax && this.#starts[this.#count]! + keyBytes <= this.#bytes.length;
  }

  /** Adds a row for version `id`, whose key is bytes [from, to) of `source`. */
  add(id: number, source: Buffer, from: number, to: number): void {
    this.#ids[this.#count] = id;
    const start = this.#starts[this.#count]!;
    const bytes = this.#bytes;
    // Copy in a loop, because most keys are too short to justify a call to copy().
    for (let i = from, at = start; i < to; i++, at++) bytes[at] = source[i]!;
    this.#starts[++this.#count] = start + to - from;
    // Update the shared prefix while the key is in the CPU cache, which saves a pass when sorting.
    if (this.#count === 1) this.#shared = to - from;
    const end = Math.min(this.#shared, to - from);
    let shared = 0;
    while (shared < end && bytes[shared] === source[from + shared]) shared++;
    this.#shared = shared;
  }

  #start(row: number): number {
    return this.#starts[row]!;
  }

  #end(row: number): number {
    return this.#starts[row + 1]!;
  }

  /** The row at `position` of the sorted order. */
  #rowAt(position: number): number {
    return this.#halves[2 * position]! & rowMask;
  }

  /** Returns the rows in sorted order, with their revisions from `versions`, and empties the run. */
  takeSorted(versions: VersionTable): SortedRun {
    const count = this.#count;
    for (let row = 0; row < count; row++) this.#halves[2 * row] = row;
    this.#sort({ lo: 0, hi: count, depth: this.#shared });
    const source = this.#bytes;
    const bytes = Buffer.allocUnsafeSlow(this.#starts[count]!);
    const starts = new Uint32Array(count + 1);
    const values = new Int32Array(count);
    const mains = new Float64Array(count);
    for (let position = 0, at = 0; position < count; position++) {
      const row = this.#rowAt(position);
      const id = this.#ids[row]!;
      for (let i = this.#start(row), end = this.#end(row); i < end; i++) bytes[at++] = source[i]!;
      starts[position + 1] = at;
      values[position] = versions.isTombstone(id) ? ~id : id;
      mains[position] = versions.main(id);
    }
    this.#count = 0;
    return { bytes, starts, values, mains };
  }

  #sort(range: SortRange): void {
    if (range.hi - range.lo <= insertionSortMax) {
      this.#sortShort(range);
      return;
    }
    const { lo: first, hi } = range;
    const depth = this.#sharedIn(range);
    // Keys that end at this depth are identical and already in revision order. They sort first.
    const lo = this.#endedFirst({ lo: first, hi, depth });
    for (let i = lo; i < hi; i++) this.#setNumber(i, depth);
    this.#numbers.subarray(lo, hi).sort();
    const halves = this.#halves;
    for (let from = lo; from < hi; ) {
      const high = halves[2 * from + 1]!;
      const low = halves[2 * from]! >>> rowBits;
      let to = from + 1;
      while (to < hi && halves[2 * to + 1] === high && halves[2 * to]! >>> rowBits === low) to++;
      if (to - from > 1) this.#sort({ lo: from, hi: to, depth });
      from = to;
    }
  }

  /** Sorts a short range by insertion sort. */
  #sortShort({ lo, hi, depth }: SortRange): void {
    const halves = this.#halves;
    for (let i = lo + 1; i < hi; i++) {
      const row = this.#rowAt(i);
      let at = i;
      for (; at > lo; at--) {
        const other = this.#rowAt(at - 1);
        const order = this.#compare(other, row, depth);
        if (order < 0 || (order === 0 && other < row)) break;
        halves[2 * at] = other;
      }
      halves[2 * at] = row;
    }
  }

  /**
   * Stably moves the rows whose key ends at `depth` to the front and returns the position after
   * them.
   */
  #endedFirst({ lo, hi, depth }: SortRange): number {
    const ended: number[] = [];
    const others: number[] = [];
    for (let i = lo; i < hi; i++) {
      const row = this.#rowAt(i);
      const endsHere = this.#end(row) - this.#start(row) === depth;
      (endsHere ? ended : others).push(row);
    }
    if (ended.length === 0) return lo;
    let at = lo;
    for (const row of ended) this.#halves[2 * at++] = row;
    for (const row of others) this.#halves[2 * at++] = row;
    return lo + ended.length;
  }

  /**
   * Returns the length of the prefix shared by all keys in a range, which is at least its depth.
   */
  #sharedIn({ lo, hi, depth }: SortRange): number {
    const bytes = this.#bytes;
    const firstRow = this.#rowAt(lo);
    const firstStart = this.#start(firstRow);
    let shared = this.#end(firstRow) - firstStart;
    for (let i = lo + 1; i < hi && shared > depth; i++) {
      const row = this.#rowAt(i);
      const start = this.#start(row);
      shared = Math.min(shared, this.#end(row) - start);
      let at = depth;
      while (at < shared && bytes[start + at] === bytes[firstStart + at]) at++;
      shared = at;
    }
    return shared;
  }

  #setNumber(position: number, depth: number): void {
    const bytes = this.#bytes;
    const row = this.#rowAt(position);
    const at = this.#start(row) + depth;
    const end = this.#end(row);
    let high = 0;
    for (let i = at; i < at + 4; i++) high = (high << 8) | (i < end ? bytes[i]! : 0);
    const last = at + 4 < end ? bytes[at + 4]! : 0;
    this.#halves[2 * position] = (last << rowBits) | row;
    this.#halves[2 * position + 1] = high;
  }

  #compare(a: number, b: number, depth: number): number {
    return compareBytes(
      { bytes: this.#bytes, start: this.#start(a) + depth, end: this.#end(a) },
      { bytes: this.#bytes, start: this.#start(b) + depth, end: this.#end(b) },
    );
  }
}

/** Compares two keys that share their first `depth` bytes. Returns a negative number, 0 or a positive number. */
export function compareBytes(a: KeySlice, b: KeySlice, depth = 0): number {
  const length = Math.min(a.end - a.start, b.end - b.start);
  for (let i = depth; i < length; i++) {
    const difference = a.bytes[a.start + i]! - b.bytes[b.start + i]!;
    if (difference !== 0) return difference;
  }
  return a.end - a.start - (b.end - b.start);
}
