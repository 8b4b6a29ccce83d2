/**
 * Encodes the rows of a large range on a worker thread that reads the store's file. The output is
 * part of a RangeResponse (`encodeRangePiece`), built in place: each row is copied to its final
 * position, where its checksum is verified and then overwritten. Uncommitted and corrupt rows are
 * skipped and left to the thread that owns the store.
 */
import { buckets } from '@quorate/backend';
import { keyValueWithoutValue, sizeRangeRowHead, writeRangeRowHead } from '@quorate/proto';
import { revisionKeyLength, writeRowKey } from './revision.ts';
import { checksumBytes, RowReader } from './row-checksum.ts';
import type { Checksum } from './types.ts';

/** Looks up committed rows by bucket and key. `RowFinder` implements it. */
export interface CommittedRows {
  find(key: Buffer): boolean;
  /** Size of the last row found. */
  readonly sizeBytes: number;
  copyTo(target: Buffer, at: number): void;
}

/** The rows to encode. */
export interface WantedRows {
  /** The main and sub revision of each row, as a flat list of pairs. */
  readonly revisions: ArrayLike<number>;
  /** Total size of the rows. */
  readonly sizeBytes: number;
  readonly keysOnly: boolean;
}

/** Rows encoded as they appear in a RangeResponse. */
export interface RowList {
  readonly bytes: Buffer;
  /**
   * Two numbers per skipped row: its position in the request and its insertion offset in `bytes`.
   */
  readonly missing: readonly number[];
}

/** Maximum size of the tag and length before a record. */
const headBytesMax = 6;

export class RowListEncoder {
  readonly #reader: RowReader;
  readonly #key = Buffer.from([buckets.key.id, ...new Uint8Array(revisionKeyLength)]);
  readonly #revisionKey = this.#key.subarray(1);

  constructor(checksum: Checksum) {
    this.#reader = new RowReader(checksum);
  }

  encode(rows: CommittedRows, { revisions, sizeBytes, keysOnly }: WantedRows): RowList {
    const count = revisions.length / 2;
    // Reserve space in front, because the first row's checksum may start before the output.
    const target = Buffer.allocUnsafeSlow(checksumBytes + sizeBytes + count * headBytesMax);
    const missing: number[] = [];
    let at = checksumBytes;
    for (let i = 0; i < count; i++) {
      const end = this.#put(rows, revisions[2 * i]!, revisions[2 * i + 1]!, target, at, keysOnly);
      if (end === undefined) missing.push(i, at - checksumBytes);
      else at = end;
    }
    const bytes = target.subarray(checksumBytes, at);
    // With keysOnly, most of the buffer is unused, so copy the result out.
    return { bytes: keysOnly ? copyOf(bytes) : bytes, missing };
  }

  /** Encodes one row and returns its end offset, or undefined if it cannot be read. */
  #put(
    rows: CommittedRows,
    main: number,
    sub: number,
    target: Buffer,
    at: number,
    keysOnly: boolean,
  ): number | undefined {
    writeRowKey(this.#revisionKey, main, sub, false);
    // This row's checksum may overwrite the last two bytes of the previous row, so save them.
    const before = target.readUInt16LE(at - 2);
    try {
      if (!rows.find(this.#key)) return undefined;
      const length = rows.sizeBytes - checksumBytes;
      const recordAt = at + sizeRangeRowHead(length);
      const rowAt = recordAt - checksumBytes;
      if (length < 0 || recordAt + length > target.length) return undefined;
      rows.copyTo(target, rowAt);
      const record = this.#reader.verify(main, sub, false, target.subarray(rowAt, recordAt + length));
      if (keysOnly) return putCopy(keyValueWithoutValue(record), target, at);
      writeRangeRowHead(target, at, length);
      return recordAt + length;
    } catch {
      return undefined;
    } finally {
      target.writeUInt16LE(before, at - 2);
    }
  }
}

function putCopy(record: Buffer, target: Buffer, at: number): number {
  const recordAt = at + sizeRangeRowHead(record.length);
  // The record may overlap the target, so write it before the header.
  target.set(record, recordAt);
  writeRangeRowHead(target, at, record.length);
  return recordAt + record.length;
}

function copyOf(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}
