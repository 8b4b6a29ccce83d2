/** Table-based CRC-32C, used for short inputs. */
import tableCrc32c from 'crc-32/crc32c.js';

/** Returns the unsigned CRC-32C (Castagnoli) of `bytes`, continuing from `seed` (initially 0). */
export function crc32c(bytes: Uint8Array, seed: number): number {
  return tableCrc32c.buf(bytes, seed) >>> 0;
}
