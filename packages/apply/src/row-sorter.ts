/**
 * Selects and sorts the rows of a range by one field, such as the create revision. It keeps only as
 * many entries as the response has rows, in a heap with the last of them on top. An entry is a
 * version ID and a sort key in typed arrays, because garbage collecting a million objects would
 * take longer than the sort. Rows are read only to sort by value.
 */
import type { StoredVersion } from '@quorate/mvcc';
import { RangeRequestSortTarget } from '@quorate/proto';

export interface RowSorterOptions {
  /** A RangeRequestSortTarget other than KEY. Ties keep their insertion order. */
  readonly target: number;
  readonly descending: boolean;
  /** Maximum number of entries to keep. */
  readonly capacity: number;
  /** Memory for values. Of a longer value, a prefix is kept, and a tie reads the value again. */
  readonly valueBytesMax: number;
  readonly valueOf: (id: number) => Buffer;
}

/** Size of an entry without its value. */
const entryBytes = 20;
/** Chunks start small, because most sorted ranges are short. */
const chunkBytesMin = 1_024;
const chunkBytesMax = 1024 * 1024;

export class RowSorter {
  readonly #options: RowSorterOptions;
  readonly #sign: number;
  /** The slots of the entries: a heap in [0, #unsorted), followed by the sorted ones. */
  readonly #order: Uint32Array;
  /** By slot: the version ID, the position in the input, and the sort key or the value's length. */
  readonly #ids: Uint32Array;
  readonly #positions: Uint32Array;
  readonly #numbers: Float64Array;
  readonly #prefixes: Prefixes | undefined;
  /** The slot of the next candidate. */
  #spare = 0;
  #added = 0;
  #length = 0;
  #unsorted = 0;
  /** Size of the values that the current step has read to break ties. */
  #rereadBytes = 0;

  constructor(options: RowSorterOptions) {
    const { target, descending, capacity, valueBytesMax } = options;
    const slots = capacity + 1;
    this.#options = options;
    this.#sign = descending ? -1 : 1;
    this.#order = new Uint32Array(capacity);
    this.#ids = new Uint32Array(slots);
    this.#positions = new Uint32Array(slots);
    this.#numbers = new Float64Array(slots);
    if (target === RangeRequestSortTarget.VALUE) this.#prefixes = new Prefixes(slots, valueBytesMax);
  }

  get length(): number {
    return this.#length;
  }

  /** The approximate memory that the entries use. */
  get sizeBytes(): number {
    return this.#length * entryBytes + (this.#prefixes?.sizeBytes ?? 0);
  }

  /** Adds a candidate. At capacity, it drops the entry that sorts last. */
  add(version: StoredVersion): void {
    const slot = this.#spare;
    const isFull = this.#length === this.#order.length;
    this.#ids[slot] = version.id;
    this.#positions[slot] = this.#added++;
    if (this.#prefixes === undefined) {
      this.#numbers[slot] = numberOf(version, this.#options.target);
    } else {
      const value = this.#options.valueOf(version.id);
      this.#numbers[slot] = value.length;
      if (isFull) this.#prefixes.replace(slot, value);
      else this.#prefixes.append(slot, value);
    }
    if (!isFull) {
      this.#siftUp(this.#length, slot);
      this.#spare = this.#unsorted = ++this.#length;
    } else if (this.#compare(slot, this.#order[0]!) < 0) {
      this.#spare = this.#order[0]!;
      this.#siftDown(slot);
    }
  }

  /**
   * Sorts up to `count` entries, or until it has read `sizeBytesMax` of values. Returns true when
   * done. No entries may be added after the first step.
   */
  step(count: number = Number.POSITIVE_INFINITY, sizeBytesMax: number = Number.POSITIVE_INFINITY): boolean {
    const order = this.#order;
    this.#rereadBytes = 0;
    for (let i = 0; i < count && this.#unsorted > 1 && this.#rereadBytes < sizeBytesMax; i++) {
      const last = order[--this.#unsorted]!;
      order[this.#unsorted] = order[0]!;
      this.#siftDown(last);
    }
    return this.#unsorted <= 1;
  }

  /** Returns the version ID at a position. Valid once {@link step} has returned true. */
  idAt(position: number): number {
    return this.#ids[this.#order[position]!]!;
  }

  #siftUp(from: number, slot: number): void {
    const order = this.#order;
    let at = from;
    while (at > 0 && this.#compare(order[(at - 1) >> 1]!, slot) < 0) {
      order[at] = order[(at - 1) >> 1]!;
      at = (at - 1) >> 1;
    }
    order[at] = slot;
  }

  /** Replaces the top. Descending to a leaf first halves the number of comparisons. */
  #siftDown(slot: number): void {
    const order = this.#order;
    let at = 0;
    for (let child = 1; child < this.#unsorted; child = 2 * at + 1) {
      if (child + 1 < this.#unsorted && this.#compare(order[child]!, order[child + 1]!) < 0) child++;
      order[at] = order[child]!;
      at = child;
    }
    this.#siftUp(at, slot);
  }

  #compare(a: number, b: number): number {
    const order = this.#prefixes === undefined ? this.#numbers[a]! - this.#numbers[b]! : this.#compareValues(a, b);
    return this.#sign * order || this.#positions[a]! - this.#positions[b]!;
  }

  #compareValues(a: number, b: number): number {
    const prefixes = this.#prefixes!;
    const order = prefixes.compare(a, b);
    if (order !== 0) return order;
    const lengthA = this.#numbers[a]!;
    const lengthB = this.#numbers[b]!;
    if (Math.min(lengthA, lengthB) <= prefixes.lengthMax) return lengthA - lengthB;
    this.#rereadBytes += lengthA + lengthB;
    const { valueOf: read } = this.#options;
    return read(this.#ids[a]!).compare(read(this.#ids[b]!));
  }
}

/** The first bytes of each slot's value. */
class Prefixes {
  readonly lengthMax: number;
  sizeBytes = 0;
  /** The chunks that {@link append} has filled, followed by one for each replaced slot. */
  readonly #chunks: Buffer[] = [];
  #sharedCount = 0;
  /** Free bytes at the end of the last shared chunk. */
  #free = 0;
  readonly #chunkOf: Uint32Array;
  readonly #starts: Uint32Array;
  readonly #ends: Uint32Array;

  constructor(slots: number, sizeBytesMax: number) {
    // A replaced prefix stays in its shared chunk, so a slot can have two.
    this.lengthMax = Math.floor(sizeBytesMax / (2 * slots));
    this.#chunkOf = new Uint32Array(slots);
    this.#starts = new Uint32Array(slots);
    this.#ends = new Uint32Array(slots);
  }

  /** Sets the value of a new slot. It must not be called after {@link replace}. */
  append(slot: number, value: Buffer): void {
    const length = Math.min(value.length, this.lengthMax);
    if (length > this.#free || this.#sharedCount === 0) {
      this.#free = Math.max(Math.min(chunkBytesMin * 2 ** this.#sharedCount, chunkBytesMax), length);
      this.#sharedCount = this.#chunks.push(Buffer.allocUnsafe(this.#free));
      this.sizeBytes += this.#free;
    }
    const chunk = this.#sharedCount - 1;
    this.#set(slot, chunk, this.#chunks[chunk]!.length - this.#free, value);
    this.#free -= length;
  }

  replace(slot: number, value: Buffer): void {
    const length = Math.min(value.length, this.lengthMax);
    const hasOwn = this.#chunkOf[slot]! >= this.#sharedCount;
    const chunk = hasOwn ? this.#chunkOf[slot]! : this.#chunks.length;
    const before = this.#chunks[chunk]?.length ?? -1;
    if (before < length) {
      this.#chunks[chunk] = Buffer.allocUnsafeSlow(length);
      this.sizeBytes += length - Math.max(before, 0);
    }
    this.#set(slot, chunk, 0, value);
  }

  compare(a: number, b: number): number {
    const other = this.#chunks[this.#chunkOf[b]!]!;
    const own = this.#chunks[this.#chunkOf[a]!]!;
    return own.compare(other, this.#starts[b], this.#ends[b], this.#starts[a], this.#ends[a]);
  }

  #set(slot: number, chunk: number, start: number, value: Buffer): void {
    this.#chunkOf[slot] = chunk;
    this.#starts[slot] = start;
    this.#ends[slot] = start + value.copy(this.#chunks[chunk]!, start, 0, Math.min(value.length, this.lengthMax));
  }
}

function numberOf({ version, createRevision, modRevision }: StoredVersion, target: number): number {
  if (target === RangeRequestSortTarget.VERSION) return version;
  return target === RangeRequestSortTarget.CREATE ? createRevision : modRevision;
}
