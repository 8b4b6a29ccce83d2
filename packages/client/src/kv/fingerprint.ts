/** Recognizes a version of a key that was seen before. */
import { hash } from 'node:crypto';
import { KeyValue } from '@quorate/proto';

/**
 * Returns a short digest of a key, its value and its metadata. The mod revision alone does not identify a
 * version: after a recovery or a wipe, the store can have another write at the same revision.
 */
export function fingerprintOf(kv: KeyValue): string {
  return hash('sha256', KeyValue.encode(kv), 'binary');
}
