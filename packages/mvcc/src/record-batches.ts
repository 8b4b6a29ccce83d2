/**
 * Reads the records of a list in batches that share one checksum call, because the native CRC has a high fixed cost.
 *
 * A message that is followed by its own CRC, in little-endian order, always has the same CRC: the residue. A batch has
 * the key, the record and the stored CRC of each row in turn. The first four bytes of each key are XORed with the residue,
 * which resets the CRC's state. The whole batch then has the residue as its CRC if every row is intact.
 */
import type { Backend, ByteRange } from '@quorate/backend';
import type { VersionTable } from './index/version-table.ts';
import { revisionKeyLength } from './revision.ts';
import { checksumBytes } from './row-checksum.ts';
import type { RowStore } from './row-store.ts';
import type { Checksum } from './types.ts';

const batchRowsMax = 64;
/** A larger row gains nothing from a batch, and may be in overflow pages. */
const rowBytesMax = 1_024;
/** Free space in front of a batch, for the bytes that precede its first record in the file. */
const headroomBytes = 32;
const twoTo32 = 0x1_0000_0000;

const batch = Buffer.allocUnsafeSlow(headroomBytes + batchRowsMax * (revisionKeyLength + rowBytesMax));
const view = new DataView(batch.buffer, batch.byteOffset, batch.length);
/** The start and the end of each row's record in {@link batch}. A start of 0 means that the row must be read alone. */
const bounds = new Int32Array(2 * batchRowsMax);

/** The verified records of a list, in order. It must be read to its end or dropped before another one is read. */
export interface RecordCursor {
  /** Returns the next record, which is valid only until the next read. Throws CorruptionError. */
  next(): ByteRange;
}

export interface BatchParts {
  readonly backend: Pick<Backend, 'places'>;
  readonly rows: Pick<RowStore, 'read'>;
  readonly versions: VersionTable;
  readonly checksum: Checksum;
}

export class RecordBatches implements RecordCursor {
  readonly #parts: BatchParts;
  readonly #residue: number;
  #ids: readonly number[] = [];
  #position = 0;

  constructor(parts: BatchParts) {
    this.#parts = parts;
    this.#residue = parts.checksum(Buffer.alloc(checksumBytes), 0) >>> 0;
  }

  /** Starts a list of versions. */
  of(ids: readonly number[]): RecordCursor {
    this.#ids = ids;
    this.#position = 0;
    return this;
  }

  next(): ByteRange {
    const position = this.#position++;
    const row = position % batchRowsMax;
    if (row === 0) this.#load(position, Math.min(batchRowsMax, this.#ids.length - position));
    if (bounds[2 * row] !== 0) return { bytes: batch, at: bounds[2 * row]!, end: bounds[2 * row + 1]! };
    const { rows, versions } = this.#parts;
    const id = this.#ids[position]!;
    const bytes = rows.read(versions.main(id), versions.sub(id), true, id);
    return { bytes, at: 0, end: bytes.length };
  }

  /** Loads the rows whose places are known. If one is corrupt, all are left to single reads, which report it. */
  #load(first: number, count: number): void {
    const { backend, versions, checksum } = this.#parts;
    const { places } = backend;
    for (let row = 0; row < count; row++) bounds[2 * row] = 0;
    if (places?.startBatch(count) !== true) return;
    let start = batch.length;
    // Backward, because each copy overwrites some bytes in front of its row.
    for (let row = count - 1; row >= 0; row--) {
      const id = this.#ids[first + row]!;
      const rowBytes = versions.sizeBytes(id);
      const at = start - rowBytes - revisionKeyLength;
      const isCopied =
        rowBytes <= rowBytesMax && places.copy(id, revisionKeyLength, rowBytes, batch, at - checksumBytes);
      if (!isCopied || !this.#rearrange(at, start, versions.main(id), versions.sub(id))) continue;
      bounds[2 * row] = at + revisionKeyLength;
      bounds[2 * row + 1] = start - checksumBytes;
      start = at;
    }
    if (checksum(batch.subarray(start), this.#residue) >>> 0 !== this.#residue) bounds.fill(0);
  }

  /** Moves a row's checksum from behind its key to the end of [at, end). Returns false if it is another version's row. */
  #rearrange(at: number, end: number, main: number, sub: number): boolean {
    const keyAt = at - checksumBytes;
    if (view.getUint32(keyAt) * twoTo32 + view.getUint32(keyAt + 4) !== main) return false;
    if (view.getUint32(keyAt + 13) !== sub) return false;
    view.setInt32(end - checksumBytes, view.getInt32(keyAt + revisionKeyLength), true);
    view.setUint32(at + 13, sub);
    view.setInt32(at + 9, view.getInt32(keyAt + 9));
    view.setUint8(at + 8, view.getUint8(keyAt + 8));
    view.setUint32(at + 4, main >>> 0);
    view.setInt32(at, view.getInt32(keyAt, true) ^ this.#residue, true);
    return true;
  }
}
