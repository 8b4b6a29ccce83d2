/**
 * Encodes Raft entries directly into the WAL write buffer and parses their leading fields. Data is
 * the last field, so a payload is a short prefix followed by the raw data, which need not be copied
 * when it is large. The encoding is identical to that of the protobuf codec.
 */
import type { Entry } from '@quorate/proto';

const termTag = 8;
const indexTag = 16;
const typeTag = 24;
const dataTag = 34;

/** Maximum prefix size: three tagged varints of up to 8 bytes, plus a tagged length of up to 5. */
export const entryPrefixBytesMax: number = 3 * 9 + 6;

/**
 * Writes all fields before the data at `at` and returns the end offset. `bytes` must have
 * {@link entryPrefixBytesMax} bytes available.
 */
export function writeEntryPrefix(bytes: Buffer, at: number, entry: Entry): number {
  let end = at;
  if (entry.term !== 0) end = writeVarint(bytes, end, termTag, entry.term);
  if (entry.index !== 0) end = writeVarint(bytes, end, indexTag, entry.index);
  if (entry.type !== 0) end = writeVarint(bytes, end, typeTag, entry.type);
  if (entry.data.length !== 0) end = writeVarint(bytes, end, dataTag, entry.data.length);
  return end;
}

/**
 * Fast parser for entry prefixes. It is on the startup path, where the general protobuf codec is
 * several times slower.
 */
export class EntryPrefix {
  term = 0;
  index = 0;
  type = 0;
  /** Offset of the entry data, which extends to the end of the payload. */
  dataAt = 0;

  /**
   * Parses the payload [start, end). Returns false if it is not in the form that
   * {@link writeEntryPrefix} produces; the caller must then fall back to the codec.
   */
  read(bytes: Uint8Array, start: number, end: number): boolean {
    this.term = 0;
    this.index = 0;
    this.type = 0;
    this.dataAt = end;
    let at = start;
    while (at < end) {
      const tag = bytes[at++];
      let value = 0;
      let unit = 1;
      let byte = 0x80;
      for (; byte >= 0x80 && unit < unitEnd; unit *= 0x80) {
        byte = bytes[at++]!;
        value += (byte & 0x7f) * unit;
      }
      if (byte >= 0x80) return false;
      if (tag === termTag) this.term = value;
      else if (tag === indexTag) this.index = value;
      else if (tag === typeTag) this.type = value;
      else {
        this.dataAt = at;
        return tag === dataTag && value > 0 && at + value === end;
      }
    }
    return at === end;
  }
}

/** Varints of up to seven bytes fit exactly in a double. */
const unitEnd = 2 ** 49;

/** Writes a tag below 128 and an integer in [0, 2^53). */
function writeVarint(bytes: Buffer, at: number, tag: number, value: number): number {
  let end = at;
  let rest = value;
  bytes[end++] = tag;
  // Bitwise operators are limited to 32 bits, so larger values use division.
  while (rest > 0x7fff_ffff) {
    bytes[end++] = (rest % 128) + 128;
    rest = Math.floor(rest / 128);
  }
  while (rest > 0x7f) {
    bytes[end++] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
  }
  bytes[end++] = rest;
  return end;
}
