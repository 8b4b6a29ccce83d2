/**
 * Revisions, and the keys under which rows are stored. A row's key sorts as its revision does:
 *
 * | bytes | content |
 * |---|---|
 * | 0–7 | main, big endian: the revision of the transaction |
 * | 8 | `_` |
 * | 9–16 | sub, big endian: position among the changes of the transaction |
 * | 17 | `t`, only on tombstones |
 *
 * The layout is etcd's (server/storage/mvcc/revision.go), so that hashes over it are comparable.
 */
import type { ByteRange } from '@quorate/backend';
import { CorruptionError, invariant, type Key } from '@quorate/base';

/** The logical time of one change. */
export interface Revision {
  readonly main: number;
  readonly sub: number;
}

/** Length of a row key. A tombstone's key is one byte longer. */
export const revisionKeyLength = 17;

const twoTo32 = 0x1_0000_0000;
const separator = 0x5f;
const tombstoneMark = 0x74;

/** The key of the row of a version, 17 latin1 characters. `sub` is below 2^32. */
function revisionKey(main: number, sub: number): Key {
  const high = Math.floor(main / twoTo32);
  const low = main >>> 0;
  // One fromCharCode call takes 45 ns, compared with 90 ns via a Buffer.
  return String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 0xff,
    (high >>> 8) & 0xff,
    high & 0xff,
    low >>> 24,
    (low >>> 16) & 0xff,
    (low >>> 8) & 0xff,
    low & 0xff,
    separator,
    0,
    0,
    0,
    0,
    sub >>> 24,
    (sub >>> 16) & 0xff,
    (sub >>> 8) & 0xff,
    sub & 0xff,
  );
}

/** The key of the row of a version or tombstone. */
export function rowKey(main: number, sub: number, tombstone: boolean): Key {
  return tombstone ? `${revisionKey(main, sub)}t` : revisionKey(main, sub);
}

/** Writes a row key to the start of `target`, which must hold 18 bytes, and returns its length. */
export function writeRowKey(target: Buffer, main: number, sub: number, tombstone: boolean): number {
  setUint32(target, 0, Math.floor(main / twoTo32));
  setUint32(target, 4, main >>> 0);
  target[8] = separator;
  setUint32(target, 9, 0);
  setUint32(target, 13, sub);
  if (!tombstone) return revisionKeyLength;
  target[revisionKeyLength] = tombstoneMark;
  return revisionKeyLength + 1;
}

/** Returns whether a valid row key belongs to a tombstone. */
export function isTombstoneKey(key: Key): boolean {
  return key.length === revisionKeyLength + 1;
}

/** Parses the revision in a row key. Throws CorruptionError if the key is malformed. */
export function parseRowKey(key: Key): Revision {
  const length = key.length;
  const wellFormed =
    (length === revisionKeyLength || (length === revisionKeyLength + 1 && key.charCodeAt(17) === tombstoneMark)) &&
    key.charCodeAt(8) === separator;
  const main = uint64At(key, 0);
  const sub = uint64At(key, 9);
  if (!wellFormed || !Number.isSafeInteger(main) || sub >= twoTo32) {
    throw new CorruptionError('backend', 'invalid revision key', {
      key: Buffer.from(key, 'latin1').toString('hex'),
    });
  }
  return { main, sub };
}

/** Like {@link parseRowKey}, but reads the key in place from a byte range. */
export function readRowKey(place: ByteRange): Revision {
  const { bytes, at, end } = place;
  const length = end - at;
  const isLong = length === revisionKeyLength + 1 && bytes[at + revisionKeyLength] === tombstoneMark;
  if (!isLong && length !== revisionKeyLength) return parseRowKey(bytes.toString('latin1', at, end));
  const main = getUint32(bytes, at) * twoTo32 + getUint32(bytes, at + 4);
  const isPlain = bytes[at + 8] === separator && getUint32(bytes, at + 9) === 0 && Number.isSafeInteger(main);
  // parseRowKey throws the error for an invalid one.
  return isPlain ? { main, sub: getUint32(bytes, at + 13) } : parseRowKey(bytes.toString('latin1', at, end));
}

/** Encodes a revision in etcd's 17-byte format, for the compaction marks. */
export function encodeMark(main: number): Buffer {
  invariant(main >= 0, 'negative compaction mark', { main });
  return Buffer.from(revisionKey(main, 0), 'latin1');
}

/** Decodes a mark written by {@link encodeMark}. */
export function decodeMark(bytes: Buffer): number {
  return parseRowKey(bytes.toString('latin1')).main;
}

/** Like `writeUInt32BE` without its validation, which would run four times for every row that is read. */
function setUint32(target: Buffer, at: number, value: number): void {
  target[at] = value >>> 24;
  target[at + 1] = value >>> 16;
  target[at + 2] = value >>> 8;
  target[at + 3] = value;
}

function getUint32(source: Buffer, at: number): number {
  return ((source[at]! << 24) | (source[at + 1]! << 16) | (source[at + 2]! << 8) | source[at + 3]!) >>> 0;
}

function uint64At(key: Key, at: number): number {
  return uint32At(key, at) * twoTo32 + uint32At(key, at + 4);
}

function uint32At(key: Key, at: number): number {
  const high = (key.charCodeAt(at) << 8) | key.charCodeAt(at + 1);
  return high * 0x1_0000 + ((key.charCodeAt(at + 2) << 8) | key.charCodeAt(at + 3));
}
