/**
 * The in-process representation of keys: latin1 strings with one byte per character. They sort in
 * byte order under `<`, hash and compare quickly, and do not retain network buffers. Keys are
 * converted to and from buffers only at API boundaries.
 */

/** A key or range end as a latin1 string. Decode it before displaying it. */
export type Key = string;

/** Converts bytes to a key. The bytes are copied, so the buffer can be reused. */
export function keyFromBytes(bytes: Uint8Array): Key {
  const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return buffer.toString('latin1');
}

/** Converts a key to a newly allocated buffer. */
export function keyToBytes(key: Key): Buffer {
  return Buffer.from(key, 'latin1');
}

/**
 * Returns the range end for a prefix query, by incrementing the last byte below 0xff. If there is
 * no such byte, returns "\0", which means unbounded.
 */
export function prefixEnd(prefix: Key): Key {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const byte = prefix.charCodeAt(i);
    if (byte < 0xff) return prefix.slice(0, i) + String.fromCharCode(byte + 1);
  }
  return '\0';
}
