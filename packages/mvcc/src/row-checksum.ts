/**
 * Checksums for stored key-value pairs. LMDB has none, and corrupt data must never reach
 * a client or a peer, so each row has a checksum that is verified on every read.
 *
 * | bytes | content |
 * |---|---|
 * | 0–3 | CRC-32C of the row key followed by the record, big-endian |
 * | 4– | the record: an encoded mvccpb.KeyValue, with only the key for a tombstone |
 *
 * The checksum covers the row key, so swapped rows are detected too.
 */
import type { ByteRange, Row } from '@quorate/backend';
import { CorruptionError, type Key } from '@quorate/base';
import type { Slab } from '@quorate/proto';
import { isTombstoneKey, parseRowKey, type Revision, readRowKey, revisionKeyLength, writeRowKey } from './revision.ts';
import type { Checksum } from './types.ts';

/** Size of the checksum that precedes the record. */
export const checksumBytes = 4;

/** A scratch buffer for each length up to that of a tombstone's row key. */
const keyBuffers: readonly Buffer[] = Array.from({ length: revisionKeyLength + 2 }, (_, length) =>
  Buffer.alloc(length),
);

/** A row whose checksum was verified. */
export interface VerifiedRow extends Revision {
  readonly tombstone: boolean;
  readonly record: Buffer;
}

/** A verified row with its row key, as returned by a scan. */
export interface StoredRow extends VerifiedRow {
  readonly rowKey: Key;
}

/** Reads rows and verifies them. */
export class RowReader {
  readonly #checksum: Checksum;
  // Scratch buffer for the current row's key, used as checksum input.
  readonly #keyBytes = Buffer.alloc(revisionKeyLength + 1);
  readonly #shortKeyBytes = this.#keyBytes.subarray(0, revisionKeyLength);

  constructor(checksum: Checksum) {
    this.#checksum = checksum;
  }

  /** Parses and verifies a row. The record is a view into its value. Throws CorruptionError. */
  read(row: Row): StoredRow {
    const { main, sub } = parseRowKey(row.key);
    const tombstone = isTombstoneKey(row.key);
    return { rowKey: row.key, main, sub, tombstone, record: this.verify(main, sub, tombstone, row.value) };
  }

  /** Like {@link read}, for a row given as byte ranges. */
  readAt(key: ByteRange, { bytes, at, end }: ByteRange): VerifiedRow {
    const { main, sub } = readRowKey(key);
    const tombstone = key.end - key.at > revisionKeyLength;
    assertHasChecksum(main, sub, end - at);
    const record = bytes.subarray(at + checksumBytes, end);
    this.#check(main, sub, tombstone, record, bytes.readUInt32BE(at));
    return { main, sub, tombstone, record };
  }

  /** Verifies a version's row and returns a view of its record. Throws CorruptionError. */
  verify(main: number, sub: number, tombstone: boolean, row: Buffer): Buffer {
    assertHasChecksum(main, sub, row.length);
    const record = recordOf(row);
    this.#check(main, sub, tombstone, record, row.readUInt32BE(0));
    return record;
  }

  /** Returns whether `row` is the intact row of a version that is not a tombstone. */
  isIntact(main: number, sub: number, row: Buffer): boolean {
    return row.length >= checksumBytes && row.readUInt32BE(0) === this.#sum(main, sub, false, recordOf(row));
  }

  #check(main: number, sub: number, tombstone: boolean, record: Buffer, stored: number): void {
    const computed = this.#sum(main, sub, tombstone, record);
    if (stored === computed) return;
    throw new CorruptionError('backend', 'row does not match its checksum', { main, sub, stored, computed });
  }

  #sum(main: number, sub: number, tombstone: boolean, record: Buffer): number {
    writeRowKey(this.#keyBytes, main, sub, tombstone);
    const keyBytes = tombstone ? this.#keyBytes : this.#shortKeyBytes;
    return this.#checksum(record, this.#checksum(keyBytes, 0)) >>> 0;
  }
}

function assertHasChecksum(main: number, sub: number, sizeBytes: number): void {
  if (sizeBytes < checksumBytes) throw new CorruptionError('backend', 'row is too short', { main, sub, sizeBytes });
}

/**
 * Throws CorruptionError if a row's checksum is invalid. For callers that forward rows without
 * decoding them.
 */
export function verifyChecksum({ key, value }: Row, checksum: Checksum): void {
  if (hasValidChecksum({ key, value }, checksum)) return;
  throw new CorruptionError('backend', 'row does not match its checksum', {
    row: Buffer.from(key, 'latin1').toString('hex'),
  });
}

/** Returns whether a row's checksum is valid. */
export function hasValidChecksum({ key, value }: Row, checksum: Checksum): boolean {
  if (value.length < checksumBytes) return false;
  return value.readUInt32BE(0) === checksumOfRow(key, recordOf(value), checksum);
}

/** Builds the checksummed row for an encoded record under `key`, allocating from `slab`. */
export function sealRecord(key: Key, record: Buffer, checksum: Checksum, slab: Slab): Buffer {
  const row = slab.allocate(checksumBytes + record.length);
  row.writeUInt32BE(checksumOfRow(key, record, checksum), 0);
  row.set(record, checksumBytes);
  return row;
}

/** Returns the checksum of `key` followed by `record`, continuing from `seed`. */
export function checksumOfRow(key: Key, record: Buffer, checksum: Checksum, seed = 0): number {
  const keyBytes = keyBuffers[key.length] ?? Buffer.allocUnsafe(key.length);
  for (let i = 0; i < key.length; i++) keyBytes[i] = key.charCodeAt(i);
  return checksum(record, checksum(keyBytes, seed)) >>> 0;
}

/** Returns a view of the record in a row. */
export function recordOf(row: Buffer): Buffer {
  return row.subarray(checksumBytes);
}

/** Returns the size of the record in a row of `rowBytes` bytes. */
export function recordBytesOf(rowBytes: number): number {
  return Math.max(0, rowBytes - checksumBytes);
}
