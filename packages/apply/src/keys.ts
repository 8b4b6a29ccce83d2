/** Converts request keys and range ends to store keys. */
import type { Key } from '@quorate/base';

/** Converts bytes to a latin1 key. */
export function keyOf(bytes: Buffer): Key {
  return bytes.toString('latin1');
}

/** Converts a range end, returning undefined for a single-key request. */
export function rangeEndOf(bytes: Buffer): Key | undefined {
  return bytes.length === 0 ? undefined : bytes.toString('latin1');
}
