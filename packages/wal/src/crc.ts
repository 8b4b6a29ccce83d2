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

/** Returns the CRC-32 of bytes [start, end) of `view`, continuing from `seed`. */
export function crcOfWords(view: DataView, start: number, end: number, seed: number): number {
  return crc32(new Uint8Array(view.buffer, view.byteOffset + start, end - start), seed);
}

/** Returns the unsigned CRC-32C (Castagnoli) of `bytes`, continuing from `seed` (initially 0). */
export function crc32c(bytes: Uint8Array, seed: number): number {
  return castagnoli.buf(bytes, seed) >>> 0;
}
