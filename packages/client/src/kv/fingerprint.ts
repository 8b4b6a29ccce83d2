/** Recognizes a version of a key that was seen before. */
import { crc32 } from 'node:zlib';
import type { KeyValue } from '@quorate/proto';

/**
 * Returns a key's metadata, with a checksum of the key and its value. The mod revision alone does not identify a
 * version: after a recovery or a wipe, the store can have another write at the same revision.
 */
export function fingerprintOf({ key, value, createRevision, modRevision, version, lease }: KeyValue): string {
  // Unlike a template, `join` returns a flat string, which takes less memory in a map.
  return [createRevision, modRevision, version, lease, crc32(key), crc32(value)].join();
}
