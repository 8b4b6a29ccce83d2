/**
 * Checksum functions. The WAL uses CRC-32 (IEEE), which Node.js computes natively. Key-value
 * records, snapshots and HashKV use CRC-32C (Castagnoli), because etcd specifies it for HashKV.
 */
import { crc32 } from 'node:zlib';
import castagnoli from 'crc-32/crc32c.js';

/**
 * Returns the unsigned CRC-32 (IEEE) of `bytes`, continuing from `seed` (initially 0). crc(b,
 * crc(a, 0)) is the checksum of a followed by b.
 */
export function crc(bytes: Uint8Array, seed: number): number {
  return crc32(bytes, seed);
}

/** Inputs up to this size are checksummed in JavaScript, because a native call costs more. */
const ownBytesMax = 64;
/** Slicing-by-4 lookup tables, for a byte followed by 0, 1, 2 or 3 more bytes of its word. */
const tables = makeTables();

/**
 * Returns the CRC-32 of bytes [start, end) of `view`, whose length must be a multiple of 4.
 * Optimized for many short ranges of one large buffer.
 */
export function crcOfWords(view: DataView, start: number, end: number, seed: number): number {
  if (end - start > ownBytesMax) return crc32(new Uint8Array(view.buffer, view.byteOffset + start, end - start), seed);
  let sum = ~seed;
  for (let at = start; at < end; at += 4) {
    sum ^= view.getInt32(at, true);
    sum =
      tables[0x300 + (sum & 0xff)]! ^
      tables[0x200 + ((sum >>> 8) & 0xff)]! ^
      tables[0x100 + ((sum >>> 16) & 0xff)]! ^
      tables[sum >>> 24]!;
  }
  return ~sum >>> 0;
}

function makeTables(): Int32Array {
  const made = new Int32Array(4 * 0x100);
  for (let byte = 0; byte < 0x100; byte++) {
    let rest = byte;
    for (let bit = 0; bit < 8; bit++) rest = rest & 1 ? (rest >>> 1) ^ 0xedb8_8320 : rest >>> 1;
    made[byte] = rest;
  }
  for (let i = 0x100; i < made.length; i++) {
    const before = made[i - 0x100]!;
    made[i] = (before >>> 8) ^ made[before & 0xff]!;
  }
  return made;
}

/** Returns the unsigned CRC-32C (Castagnoli) of `bytes`, continuing from `seed` (initially 0). */
export function crc32c(bytes: Uint8Array, seed: number): number {
  return castagnoli.buf(bytes, seed) >>> 0;
}
