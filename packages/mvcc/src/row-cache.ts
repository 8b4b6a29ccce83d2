/**
 * Keeps verified records by version, so that reading one again needs neither a lookup in the backend
 * nor a checksum. See docs/internals/row-cache.md for the invariants.
 *
 * Entries are appended to a ring of chunks. A table has the location of each, in the slot of its
 * version's id. Ids are reused and share slots, so only the revision in an entry identifies it.
 */
import type { Counter, Meter } from '@quorate/base';

export interface RowCacheOptions {
  /** The most memory that the ring and its table take together. At least {@link rowCacheBytesMin}. */
  readonly capacityBytes: number;
  readonly meter: Meter;
  /** Returns whether a record is still the newest version of its key. */
  readonly isCurrent: (record: Buffer) => boolean;
}

interface Chunk {
  readonly index: number;
  readonly bytes: Buffer;
  readonly view: DataView;
  /** Increases whenever the chunk is opened, which invalidates the slots that point into it. An empty slot has 0. */
  generation: number;
  /** The end of its entries. */
  end: number;
}

export const rowCacheBytesMin = 1_024;

/** Locations in the ring are 32-bit integers. */
const capacityBytesMax = 2 ** 31;
/** Log2 of 256 KiB. */
const chunkShiftMax = 18;
const recordBytesMax = 8 * 1024;
/** An entry starts with its main revision (8 bytes), its sub revision and the size of its record (4 each). */
const headBytes = 16;
/** A slot has the generation of a chunk, and a location in the ring. */
const slotBytes = 8;
const capacityBytesPerSlot = 128;
/** A ring that is still growing gets more slots per byte, because a collision would only make it grow further. */
const ringBytesPerSlot = 32;
const samplesPerChunk = 16;
/** A chunk can be reused early unless more of its samples than this are current. */
const currentSamplesMax = 4;
const recentChunks = 8;
/** A full ring admits one in this many lists of a worker. */
const listsPerAdmission = 8;

export class RowCache {
  readonly #isCurrent: RowCacheOptions['isCurrent'];
  readonly #hits: Counter;
  readonly #misses: Counter;
  readonly #chunkShift: number;
  readonly #chunkBytes: number;
  readonly #chunksMax: number;
  readonly #slotsMax: number;
  readonly #chunks: Chunk[] = [];
  /** Two words per slot. The number of slots is a power of two. */
  #slots = new Uint32Array(2);
  /** The chunks in the order in which they were filled. The last one is open. */
  readonly #byAge: Chunk[] = [];
  #offeredLists = 0;

  constructor({ capacityBytes: wanted, meter, isCurrent }: RowCacheOptions) {
    const capacityBytes = Math.min(wanted, capacityBytesMax);
    this.#isCurrent = isCurrent;
    this.#chunkShift = Math.min(Math.floor(Math.log2(capacityBytes / 8)), chunkShiftMax);
    this.#chunkBytes = 1 << this.#chunkShift;
    this.#slotsMax = 1 << Math.floor(Math.log2(capacityBytes / capacityBytesPerSlot));
    this.#chunksMax = Math.floor((capacityBytes - this.#slotsMax * slotBytes) / this.#chunkBytes);
    this.#hits = meter.counter({ name: 'quorate_row_cache_hits_total', help: 'Rows that the row cache served.' });
    this.#misses = meter.counter({
      name: 'quorate_row_cache_misses_total',
      help: 'Rows that a list read from the store and offered to the row cache.',
    });
    const size = { name: 'quorate_row_cache_size_bytes', help: 'Memory that the row cache has allocated.' };
    meter.observedGauge(size, () => this.sizeBytes);
  }

  /** The memory that has been allocated. Decreases only in {@link clear}. */
  get sizeBytes(): number {
    return this.#chunks.length === 0 ? 0 : this.#chunks.length * this.#chunkBytes + this.#slots.byteLength;
  }

  /** Returns a record, which is valid until the next {@link add}, and counts the hit. */
  get(id: number, main: number, sub: number): Buffer | undefined {
    const record = this.peek(id, main, sub);
    if (record !== undefined) this.#hits.add();
    return record;
  }

  /** Like {@link get}, without counting. */
  peek(id: number, main: number, sub: number): Buffer | undefined {
    const slot = this.#slotOf(id);
    const location = this.#slots[slot + 1]!;
    const chunk = this.#chunks[location >>> this.#chunkShift];
    if (chunk === undefined || chunk.generation !== this.#slots[slot]) return undefined;
    const at = location & (this.#chunkBytes - 1);
    const { view } = chunk;
    if (view.getFloat64(at, true) !== main || view.getUint32(at + 8, true) !== sub) return undefined;
    return recordAt(chunk, at);
  }

  /** Copies a verified record that was read from the store, unless it is too large, and counts the miss. */
  add(id: number, main: number, sub: number, record: Buffer): void {
    this.#misses.add();
    const entryBytes = headBytes + record.length;
    if (record.length > recordBytesMax || entryBytes > this.#chunkBytes) return;
    let chunk = this.#byAge.at(-1);
    if (chunk === undefined || chunk.end + entryBytes > this.#chunkBytes) chunk = this.#openChunk();
    const { index, bytes, view, generation, end: at } = chunk;
    view.setFloat64(at, main, true);
    view.setUint32(at + 8, sub, true);
    view.setUint32(at + 12, record.length, true);
    bytes.set(record, at + headBytes);
    chunk.end += entryBytes;
    const slot = this.#slotOf(id);
    this.#slots[slot] = generation;
    this.#slots[slot + 1] = (index << this.#chunkShift) | at;
  }

  /**
   * Returns whether to add the rows that a worker has read, and counts their misses if not. A scan that
   * exceeds the capacity would otherwise copy each row, only to evict it before its next use.
   */
  admitsList(rowCount: number): boolean {
    if (this.#chunks.length < this.#chunksMax || ++this.#offeredLists % listsPerAdmission === 0) return true;
    this.#misses.add(rowCount);
    return false;
  }

  /** Drops all entries and releases their memory. */
  clear(): void {
    this.#chunks.length = 0;
    this.#byAge.length = 0;
    this.#slots = new Uint32Array(2);
  }

  /** Returns the index of the slot's first word. */
  #slotOf(id: number): number {
    return (id << 1) & (this.#slots.length - 1);
  }

  #openChunk(): Chunk {
    const chunk =
      this.#takeSuperseded() ?? (this.#chunks.length < this.#chunksMax ? this.#grow() : this.#byAge.shift()!);
    chunk.generation++;
    chunk.end = 0;
    this.#byAge.push(chunk);
    return chunk;
  }

  /** Keys that are listed as they change would otherwise fill the ring with their history. */
  #takeSuperseded(): Chunk | undefined {
    const count = this.#byAge.length;
    if (count === 0) return undefined;
    // The newest chunk looks current if the changing rows take more than 25% of it.
    const found = [count - 1, Math.max(count - recentChunks, 0)].find((i) => this.#isMostlySuperseded(this.#byAge[i]!));
    return found === undefined ? undefined : this.#byAge.splice(found, 1)[0];
  }

  #isMostlySuperseded(chunk: Chunk): boolean {
    const stepBytes = this.#chunkBytes / samplesPerChunk;
    let [sampleCount, currentCount] = [0, 0];
    for (let at = 0, sampleAt = 0; at < chunk.end; at += headBytes + chunk.view.getUint32(at + 12, true)) {
      if (at < sampleAt) continue;
      if (this.#isCurrent(recordAt(chunk, at)) && ++currentCount > currentSamplesMax) return false;
      sampleCount++;
      sampleAt = at + stepBytes;
    }
    return currentCount * samplesPerChunk <= sampleCount * currentSamplesMax;
  }

  #grow(): Chunk {
    const bytes = Buffer.allocUnsafeSlow(this.#chunkBytes);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const chunk = { index: this.#chunks.length, bytes, view, generation: 0, end: 0 };
    this.#chunks.push(chunk);
    const slotCount = Math.min((this.#chunks.length * this.#chunkBytes) / ringBytesPerSlot, this.#slotsMax);
    while (this.#slots.length / 2 < slotCount) {
      // Each id moves to one of the two copies of its slot.
      const doubled = new Uint32Array(2 * this.#slots.length);
      doubled.set(this.#slots);
      doubled.set(this.#slots, this.#slots.length);
      this.#slots = doubled;
    }
    return chunk;
  }
}

function recordAt({ bytes, view }: Chunk, at: number): Buffer {
  return bytes.subarray(at + headBytes, at + headBytes + view.getUint32(at + 12, true));
}
