/**
 * Sorts the rows of a range by one field, such as the value. Rows are copied into chunks and
 * sorted by index, because garbage collecting a million Buffers would take longer than the sort.
 */
import {
  RangeRequestSortTarget,
  readKeyValueCreateRevision,
  readKeyValueModRevision,
  readKeyValueValue,
  readKeyValueVersion,
} from '@quorate/proto';
import { SlicedSort } from './sliced-sort.ts';

/** Chunks and arrays start small, because most sorted ranges are the queues of locks. */
const chunkBytesMin = 1_024;
const chunkBytesMax = 1024 * 1024;
const initialCapacity = 8;

export class RowSorter {
  readonly #target: number;
  readonly #descending: boolean;
  readonly #chunks: Buffer[] = [];
  /** Free bytes at the end of the last chunk. */
  #free = 0;
  #length = 0;
  /** The chunk and the start and end offsets of each row. */
  #chunkOf: Uint32Array = new Uint32Array(initialCapacity);
  #starts: Uint32Array = new Uint32Array(initialCapacity);
  #ends: Uint32Array = new Uint32Array(initialCapacity);
  /** The sort key of each row: a number, or the bounds of the value in its chunk. */
  #numbers: Float64Array;
  #valueStarts: Uint32Array;
  #valueEnds: Uint32Array;
  #sort: SlicedSort | undefined;

  /** `target` is a RangeRequestSortTarget. Ties keep their insertion order. */
  constructor(target: number, descending: boolean) {
    const byValue = target === RangeRequestSortTarget.VALUE;
    this.#target = target;
    this.#descending = descending;
    this.#numbers = new Float64Array(byValue ? 0 : initialCapacity);
    this.#valueStarts = new Uint32Array(byValue ? initialCapacity : 0);
    this.#valueEnds = new Uint32Array(byValue ? initialCapacity : 0);
  }

  /**
   * Reserves capacity for `count` rows, to avoid copying megabytes in one step as the arrays grow.
   * Call it before adding rows.
   */
  reserve(count: number): void {
    if (count > this.#starts.length) this.#resize(count);
  }

  get length(): number {
    return this.#length;
  }

  add(row: Buffer): void {
    const at = this.#length++;
    if (at === this.#starts.length) this.#resize(at * 2);
    if (row.length > this.#free) this.#addChunk(row.length);
    const chunk = this.#chunks.length - 1;
    const bytes = this.#chunks[chunk]!;
    const start = bytes.length - this.#free;
    bytes.set(row, start);
    this.#free -= row.length;
    this.#chunkOf[at] = chunk;
    this.#starts[at] = start;
    this.#ends[at] = start + row.length;
    if (this.#target !== RangeRequestSortTarget.VALUE) {
      this.#numbers[at] = numberOf(row, this.#target);
      return;
    }
    const value = readKeyValueValue(row);
    const valueStart = value.length === 0 ? start : start + value.byteOffset - row.byteOffset;
    this.#valueStarts[at] = valueStart;
    this.#valueEnds[at] = valueStart + value.length;
  }

  /**
   * Continues sorting, moving about `count` rows, and returns true when done. No rows may be added
   * after the first step.
   */
  step(count?: number): boolean {
    this.#sort ??= new SlicedSort(this.#length, this.#comparison());
    return this.#sort.step(count);
  }

  /** Returns the sorted rows [from, to). Valid once {@link step} has returned true. */
  slice(from: number, to: number): Buffer[] {
    if (to <= from) return [];
    const order = this.#sort!.order;
    return Array.from({ length: to - from }, (_, i) => this.#row(order[from + i]!));
  }

  #row(at: number): Buffer {
    return this.#chunks[this.#chunkOf[at]!]!.subarray(this.#starts[at], this.#ends[at]);
  }

  #comparison(): (a: number, b: number) => number {
    const sign = this.#descending ? -1 : 1;
    if (this.#target !== RangeRequestSortTarget.VALUE) {
      const numbers = this.#numbers;
      return (a, b) => sign * (numbers[a]! - numbers[b]!) || a - b;
    }
    const chunks = this.#chunks;
    const chunkOf = this.#chunkOf;
    const starts = this.#valueStarts;
    const ends = this.#valueEnds;
    return (a, b) => {
      const other = chunks[chunkOf[b]!]!;
      const order = chunks[chunkOf[a]!]!.compare(other, starts[b], ends[b], starts[a], ends[a]);
      return sign * order || a - b;
    };
  }

  #addChunk(rowBytes: number): void {
    const chunkBytes = Math.min(chunkBytesMin * 2 ** this.#chunks.length, chunkBytesMax);
    const chunk = Buffer.allocUnsafe(Math.max(chunkBytes, rowBytes));
    this.#chunks.push(chunk);
    this.#free = chunk.length;
  }

  #resize(capacity: number): void {
    const byValue = this.#target === RangeRequestSortTarget.VALUE;
    this.#chunkOf = resized(this.#chunkOf, capacity);
    this.#starts = resized(this.#starts, capacity);
    this.#ends = resized(this.#ends, capacity);
    if (byValue) {
      this.#valueStarts = resized(this.#valueStarts, capacity);
      this.#valueEnds = resized(this.#valueEnds, capacity);
      return;
    }
    const numbers = new Float64Array(capacity);
    numbers.set(this.#numbers);
    this.#numbers = numbers;
  }
}

function resized(array: Uint32Array, length: number): Uint32Array {
  const capacity = new Uint32Array(length);
  capacity.set(array);
  return capacity;
}

function numberOf(row: Buffer, target: number): number {
  if (target === RangeRequestSortTarget.VERSION) return readKeyValueVersion(row);
  return target === RangeRequestSortTarget.CREATE ? readKeyValueCreateRevision(row) : readKeyValueModRevision(row);
}
