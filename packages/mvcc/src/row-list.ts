/**
 * Encodes the rows of a long list, in a thread that reads them from the file of the store. What
 * comes out is a piece of a RangeResponse (`encodeRangePiece`), written in place: each row is read
 * to where it will stay, its checksum verified there and then overwritten. Rows that are not in the
 * file, because no commit has taken them yet, and damaged ones are left to the thread that has the
 * store, which has them, or knows what to do.
 */
import { buckets } from '@quorate/backend';
import { keyValueWithoutValue, sizeRangeRowHead, writeRangeRowHead } from '@quorate/proto';
import { revisionKeyLength, writeRowKey } from './revision.ts';
import { checksumBytes, RowReader } from './row-checksum.ts';
import type { Checksum } from './types.ts';

/** Committed rows, found by bucket and key: `RowFinder`. */
export interface CommittedRows {
  find(key: Buffer): boolean;
  /** Of the row found last. */
  readonly sizeBytes: number;
  copyTo(target: Buffer, at: number): void;
}

/** Which rows to encode. */
export interface WantedRows {
  /** Main and sub revision of each, one after the other. */
  readonly revisions: ArrayLike<number>;
  /** Bytes of the rows, in all. */
  readonly sizeBytes: number;
  readonly keysOnly: boolean;
}

/** Rows as they stand in a RangeResponse. */
export interface RowList {
  readonly bytes: Buffer;
  /**
   * Two numbers for each row that is left out: its position among the wanted ones, and where in
   * `bytes` it belongs.
   */
  readonly missing: readonly number[];
}

/** Most bytes that stand before a record. */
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
    // The checksum of the first row may begin before its place.
    const target = Buffer.allocUnsafeSlow(checksumBytes + sizeBytes + count * headBytesMax);
    const missing: number[] = [];
    let at = checksumBytes;
    for (let i = 0; i < count; i++) {
      const end = this.#put(rows, revisions[2 * i]!, revisions[2 * i + 1]!, target, at, keysOnly);
      if (end === undefined) missing.push(i, at - checksumBytes);
      else at = end;
    }
    const bytes = target.subarray(checksumBytes, at);
    // Of keys alone, most of the memory is not needed.
    return { bytes: keysOnly ? copyOf(bytes) : bytes, missing };
  }

  /** Returns where the row ends; undefined when it cannot be read. */
  #put(
    rows: CommittedRows,
    main: number,
    sub: number,
    target: Buffer,
    at: number,
    keysOnly: boolean,
  ): number | undefined {
    writeRowKey(this.#revisionKey, main, sub, false);
    // Two bytes before the place belong to the row before, and lie under the checksum of this one.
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
  // It may be a view of what lies there.
  target.set(record, recordAt);
  writeRangeRowHead(target, at, record.length);
  return recordAt + record.length;
}

function copyOf(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}
