/**
 * Corrupts a single byte of a member's store in a value, a leaf key, a branch page or a meta page.
 * Parses just enough of LMDB's format to find these. Pages are 4 KiB, with the flags at byte 18,
 * twice the entry count at byte 20, and the entry offsets from byte 24, relative to that byte.
 */
import { closeSync, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';

const pageBytes = 4096;
const pageFlags = { branch: 0x01, leaf: 0x02, meta: 0x08 } as const;
const pageHeaderBytes = 24;
const nodeHeaderBytes = 8;
/** Offset of the root page number within a meta page. */
const mainRootOffset = 136;

export type CorruptPart = 'value' | 'leafKey' | 'branch' | 'meta';

/** The location of the corrupted byte, for test reports. */
export interface Corruption {
  readonly part: CorruptPart;
  readonly position: number;
}

/**
 * Corrupts one byte of the store in `directory`, including its stale copies in old pages. `needle`
 * is a value that is stored once, and selects the entry whose key or value is corrupted.
 */
export function corruptStore(directory: string, part: CorruptPart, needle: string): Corruption {
  const path = join(directory, 'db');
  const bytes = readFileSync(path);
  const positions = positionsOf(bytes, part, Buffer.from(needle));
  if (positions.length === 0) throw new Error(`no ${part} to corrupt in ${path}`);
  const file = openSync(path, 'r+');
  for (const position of positions) writeSync(file, Buffer.of(bytes[position]! ^ 0x10), 0, 1, position);
  closeSync(file);
  return { part, position: positions[0]! };
}

/**
 * Changes the value `needle` in the store and fixes its checksum, as if the member had diverged.
 * Only a comparison between members can detect the change.
 */
export function forgeValue(directory: string, needle: string): void {
  const path = join(directory, 'db');
  const bytes = readFileSync(path);
  let forged = 0;
  for (const at of occurrences(bytes, Buffer.from(needle))) {
    const node = nodeAround(bytes, at);
    if (node === undefined) continue;
    const keySize = bytes.readUInt16LE(node + 6);
    // Skip the byte that identifies the bucket.
    const key = bytes.subarray(node + nodeHeaderBytes + 1, node + nodeHeaderBytes + keySize);
    const row = node + nodeHeaderBytes + keySize;
    const record = bytes.subarray(row + 4, row + bytes.readUInt16LE(node) + bytes.readUInt16LE(node + 2) * 0x10000);
    bytes[at]! ^= 1;
    bytes.writeUInt32BE(crc32c(Buffer.concat([key, record])), row);
    forged++;
  }
  if (forged === 0) throw new Error(`no value to forge in ${path}`);
  writeFileSync(path, bytes);
}

function positionsOf(bytes: Buffer, part: CorruptPart, needle: Buffer): number[] {
  switch (part) {
    case 'value':
      return occurrences(bytes, needle).map((at) => at + 2);
    case 'leafKey':
      return occurrences(bytes, needle).flatMap((at) => keyPosition(bytes, at));
    case 'branch':
      return pagesWith(bytes, pageFlags.branch).map((page) => firstNode(bytes, page, 1));
    // The root page number of the main tree, on both meta pages.
    case 'meta':
      return pagesWith(bytes, pageFlags.meta)
        .slice(0, 2)
        .map((page) => page + mainRootOffset + 1);
  }
}

function occurrences(bytes: Buffer, needle: Buffer): number[] {
  const found: number[] = [];
  for (let at = bytes.indexOf(needle); at >= 0; at = bytes.indexOf(needle, at + 1)) found.push(at);
  return found;
}

function pagesWith(bytes: Buffer, flag: number): number[] {
  const found: number[] = [];
  for (let page = 0; page + pageBytes <= bytes.length; page += pageBytes) {
    if (bytes.readUInt16LE(page + 18) === flag) found.push(page);
  }
  return found;
}

/** Returns the position of the last key byte of node `index` in a page. */
function firstNode(bytes: Buffer, page: number, index: number): number {
  const node = page + pageHeaderBytes + bytes.readUInt16LE(page + pageHeaderBytes + 2 * index);
  return node + nodeHeaderBytes + bytes.readUInt16LE(node + 6) - 1;
}

/**
 * Returns the position of the second-to-last key byte of the entry that contains `at`, if it is in
 * a leaf page.
 */
function keyPosition(bytes: Buffer, at: number): number[] {
  const node = nodeAround(bytes, at);
  return node === undefined ? [] : [node + nodeHeaderBytes + bytes.readUInt16LE(node + 6) - 2];
}

/** Returns the start of the leaf entry that contains `at`. */
function nodeAround(bytes: Buffer, at: number): number | undefined {
  const page = Math.floor(at / pageBytes) * pageBytes;
  if ((bytes.readUInt16LE(page + 18) & pageFlags.leaf) === 0) return undefined;
  const count = bytes.readUInt16LE(page + 20) / 2;
  const nodes = Array.from(
    { length: count },
    (_, i) => page + pageHeaderBytes + bytes.readUInt16LE(page + pageHeaderBytes + 2 * i),
  );
  return nodes.filter((start) => start < at).sort((a, b) => b - a)[0];
}

/** Computes CRC-32C bit by bit. */
function crc32c(bytes: Buffer): number {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc >>> 0;
}
