/**
 * Stores records by their request in a ring buffer, which overwrites the oldest. It holds no objects,
 * so a load that keeps missing leaves nothing for the garbage collector. An entry is:
 *
 *   log index f64 | request length u32 | record length u32 | request | record
 */

const headerBytes = 16;
/** The hash table has one slot for this many bytes of the ring. */
const bytesPerSlot = 128;
/** The slots in which one hash can be stored. */
const bucketSlots = 8;

export class RecordRing {
  readonly sizeBytes: number;
  readonly #bytes: Buffer;
  readonly #view: DataView;
  readonly #bucketCount: number;
  readonly #hashes: Int32Array;
  /** Positions keep counting across laps, so an entry is intact while it is at most a lap behind {@link #head}. */
  readonly #positions: Float64Array;
  /** The position of the next entry. It starts after the first lap, so that 0 marks an empty slot. */
  #head: number;
  /** The position of the ring's first byte in the lap of {@link #head}. */
  #lapStart: number;

  constructor(sizeBytes: number) {
    this.sizeBytes = sizeBytes;
    this.#bytes = Buffer.allocUnsafeSlow(sizeBytes);
    this.#view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset, sizeBytes);
    this.#bucketCount = Math.ceil(sizeBytes / bytesPerSlot / bucketSlots);
    this.#hashes = new Int32Array(this.#bucketCount * bucketSlots);
    this.#positions = new Float64Array(this.#hashes.length);
    this.#lapStart = 2 * sizeBytes;
    this.#head = this.#lapStart;
  }

  /** Returns whether an entry can be added without overwriting another. */
  hasSpaceFor(request: Buffer, record: Buffer): boolean {
    return this.#head + entryBytes(request, record) <= 3 * this.sizeBytes;
  }

  /** Adds an entry, or replaces that of the same request. It must be no larger than the ring. */
  set(hash: number, request: Buffer, record: Buffer, index: number): void {
    const sizeBytes = entryBytes(request, record);
    if (this.#head + sizeBytes > this.#lapStart + this.sizeBytes) {
      this.#lapStart += this.sizeBytes;
      this.#head = this.#lapStart;
    }
    const at = this.#head - this.#lapStart;
    this.#view.setFloat64(at, index, true);
    this.#view.setUint32(at + 8, request.length, true);
    this.#view.setUint32(at + 12, record.length, true);
    this.#bytes.set(request, at + headerBytes);
    this.#bytes.set(record, at + headerBytes + request.length);
    const slot = this.#slotOf(hash) ?? this.#oldestSlot(hash);
    this.#hashes[slot] = hash;
    this.#positions[slot] = this.#head;
    this.#head += sizeBytes;
  }

  /** Returns the offset of the request's entry, which is valid until the next {@link set}, or undefined. */
  find(hash: number, request: Buffer): number | undefined {
    const slot = this.#slotOf(hash);
    const position = slot === undefined ? 0 : this.#positions[slot]!;
    if (position < this.#head - this.sizeBytes) return undefined;
    const at = position - this.#lapStart + (position < this.#lapStart ? this.sizeBytes : 0);
    if (this.#view.getUint32(at + 8, true) !== request.length) return undefined;
    for (let i = 0; i < request.length; i++) if (this.#bytes[at + headerBytes + i] !== request[i]) return undefined;
    return at;
  }

  indexAt(at: number): number {
    return this.#view.getFloat64(at, true);
  }

  /** Returns a copy of the record in memory from `allocate`. */
  recordAt(at: number, allocate: (sizeBytes: number) => Buffer): Buffer {
    const start = at + headerBytes + this.#view.getUint32(at + 8, true);
    const record = allocate(this.#view.getUint32(at + 12, true));
    this.#bytes.copy(record, 0, start, start + record.length);
    return record;
  }

  #slotOf(hash: number): number | undefined {
    const first = this.#firstSlot(hash);
    for (let slot = first; slot < first + bucketSlots; slot++) if (this.#hashes[slot] === hash) return slot;
    return undefined;
  }

  #oldestSlot(hash: number): number {
    const first = this.#firstSlot(hash);
    let oldest = first;
    for (let slot = first + 1; slot < first + bucketSlots; slot++) {
      if (this.#positions[slot]! < this.#positions[oldest]!) oldest = slot;
    }
    return oldest;
  }

  #firstSlot(hash: number): number {
    return ((hash >>> 1) % this.#bucketCount) * bucketSlots;
  }
}

export function entryBytes(request: Buffer, record: Buffer): number {
  return headerBytes + request.length + record.length;
}
