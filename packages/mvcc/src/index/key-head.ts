/**
 * A key's head is four of its bytes packed into an integer, which preserves their order and is
 * faster to compare. Bytes past the end of the key count as zero.
 */
import type { Key } from '@quorate/base';

/** Bytes in a head. */
const headLength = 4;
/** XOR mask that maps unsigned order to signed order. */
const signBit = -0x8000_0000;

/** Returns the head of `key` starting at offset `at`. */
export function headOfKey(key: Key, at: number): number {
  const length = key.length;
  if (at + headLength <= length) {
    const bits =
      (key.charCodeAt(at) << 24) |
      (key.charCodeAt(at + 1) << 16) |
      (key.charCodeAt(at + 2) << 8) |
      key.charCodeAt(at + 3);
    return bits ^ signBit;
  }
  let bits = 0;
  for (let i = at; i < at + headLength; i++) bits = (bits << 8) | (i < length ? key.charCodeAt(i) : 0);
  return bits ^ signBit;
}

/** The head of bytes [at, end). */
export function headOfBytes(bytes: Buffer, at: number, end: number): number {
  let bits = 0;
  for (let i = at; i < at + headLength; i++) bits = (bits << 8) | (i < end ? bytes[i]! : 0);
  return bits ^ signBit;
}
