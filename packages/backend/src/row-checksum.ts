/**
 * Checksums for rows outside the key bucket, such as leases, members, alarms and metadata. They are
 * added on write and stripped on read. Rows of the key bucket carry their own checksum, which the
 * mvcc package manages.
 *
 * | bytes | content |
 * |---|---|
 * | 0–3 | CRC-32 (IEEE) of bucket id, key and value, big endian |
 * | 4– | the value |
 */
import { crc32 } from 'node:zlib';
import { CorruptionError, type Key } from '@quorate/base';
import { buckets } from './buckets.ts';

const checksumBytes = 4;

/** Returns the stored form of `value`: a checksummed copy, or `value` itself in the key bucket. */
export function sealValue(bucketId: number, key: Key, value: Buffer): Buffer {
  if (bucketId === buckets.key.id) return value;
  const stored = Buffer.allocUnsafe(checksumBytes + value.length);
  value.copy(stored, checksumBytes);
  stored.writeUInt32BE(sumOf(bucketId, key, value), 0);
  return stored;
}

/** Returns a view of the value in a stored row. Throws CorruptionError on a checksum mismatch. */
export function openValue(bucketId: number, key: Key, stored: Buffer): Buffer {
  const value = valueIn(bucketId, key, stored);
  if (value !== undefined) return value;
  const fields = { bucketId, key: Buffer.from(key, 'latin1').toString('hex') };
  throw new CorruptionError('backend', 'row does not match its checksum', fields);
}

/** Like {@link openValue}, but returns undefined on a checksum mismatch. */
export function valueIn(bucketId: number, key: Key, stored: Buffer): Buffer | undefined {
  if (bucketId === buckets.key.id) return stored;
  if (stored.length < checksumBytes) return undefined;
  const value = stored.subarray(checksumBytes);
  return stored.readUInt32BE(0) === sumOf(bucketId, key, value) ? value : undefined;
}

function sumOf(bucketId: number, key: Key, value: Buffer): number {
  const name = Buffer.allocUnsafe(1 + key.length);
  name[0] = bucketId;
  name.write(key, 1, 'latin1');
  return crc32(value, crc32(name));
}
