/**
 * Parses and validates one B-tree page of an lmdb data file. The layout is that of the pinned lmdb
 * version: data version 2, 24-byte page headers, little-endian integers.
 *
 * | page | bytes | content |
 * |---|---|---|
 * | all | 0–7 | page number |
 * | | 8–15 | id of the transaction that wrote it |
 * | | 18–19 | kind: 1 branch, 2 leaf, 4 overflow, 8 meta |
 * | branch, leaf | 20–21, 22–23 | start and end of the free space, relative to byte 24 |
 * | | 24– | node offsets in key order, 2 bytes each, relative to byte 24 |
 * | overflow | 20–23 | page count; the value starts at byte 24 of the first page |
 *
 * | node | bytes | content |
 * |---|---|---|
 * | | 0–3 | leaf: value size; branch: low bits of the child's page number |
 * | | 4–5 | leaf: flags, 1 for a value in overflow pages; branch: high bits of the page number |
 * | | 6–7 | key size |
 * | | 8– | key, then the value, or the first overflow page (8 bytes) and the page count (8 bytes at 16) |
 *
 * Nodes are packed after the free space at even offsets, and fill the rest of the page. The first
 * key of a branch is treated as empty, so its child holds everything below the second key.
 */
import { binarySearch, CorruptionError, type Key } from '@quorate/base';
import type { ByteRange } from '../../backend.ts';
import { buckets } from '../../buckets.ts';

/** Size of the page header, which precedes the node offsets. */
export const headerBytes = 24;
/** Size of the node header, which precedes the key. */
export const nodeBytes = 8;
/** Size of a leaf node's reference to a value in overflow pages. */
export const largeValueBytes = 24;

export const PageKind = { branch: 1, leaf: 2, overflow: 4 } as const;

/** The leaf node flags that occur in quorate's stores. */
const NodeFlags = { none: 0, largeValue: 1 } as const;

/** The key range [from, to) of a subtree. */
export interface Span {
  readonly from: ByteRange | undefined;
  readonly to: ByteRange | undefined;
}

/**
 * Returns a negative number, zero or a positive number if the first key sorts before, equal to or
 * after the second.
 */
export type CompareKeys = (one: ByteRange, other: ByteRange) => number;

/** The reason why a page is invalid, and the offset within the page. */
export interface Fault {
  readonly at: number;
  readonly reason: string;
}

/**
 * Reads a 16-bit integer without a bounds check. Startup reads several hundred thousand before the
 * JIT warms up, and Buffer's methods make several calls for each.
 */
export function wordAt(page: Buffer, at: number): number {
  return page[at]! | (page[at + 1]! << 8);
}

/** Reads a 48-bit integer: a page number or transaction id. */
export function numberAt(page: Buffer, at: number): number {
  return wordAt(page, at) + wordAt(page, at + 2) * 0x1_0000 + wordAt(page, at + 4) * 0x1_0000_0000;
}

/** Returns whether a page's header has this page number, in all 64 bits that lmdb reads. */
export function hasNumber(page: Buffer, number: number): boolean {
  return numberAt(page, 0) === number && wordAt(page, 6) === 0;
}

/** Returns the {@link PageKind} in a page's header. */
export function kindOf(page: Buffer): number {
  return wordAt(page, 18);
}

/** Returns the number of nodes in a valid page. */
export function nodeCount(page: Buffer): number {
  return wordAt(page, 20) / 2;
}

/** Returns the offset of node `i` within the page. */
export function nodeOffset(page: Buffer, i: number): number {
  return headerBytes + wordAt(page, headerBytes + 2 * i);
}

/** Returns the key of the node at offset `node`. */
export function keyAt(page: Buffer, node: number): ByteRange {
  const at = node + nodeBytes;
  return { bytes: page, at, end: at + wordAt(page, node + 6) };
}

/** Encodes a key of the key bucket as it is stored in a node. */
export function storedRowKey(key: Key): Buffer {
  const bytes = Buffer.allocUnsafe(1 + key.length);
  bytes[0] = buckets.key.id;
  bytes.write(key, 1, 'latin1');
  return bytes;
}

/** Returns the child page number of a branch node. */
export function childAt(page: Buffer, node: number): number {
  return numberAt(page, node);
}

/** Returns whether a leaf node's value is stored in overflow pages. */
export function isLarge(page: Buffer, node: number): boolean {
  return wordAt(page, node + 4) === NodeFlags.largeValue;
}

/**
 * Validates a page's bounds, node offsets, node sizes and key order. Returns the first fault, if
 * any.
 */
export function findFault(page: Buffer, isLeaf: boolean, span: Span, compare: CompareKeys): Fault | undefined {
  const capacity = page.length - headerBytes;
  const lower = wordAt(page, 20);
  const upper = wordAt(page, 22);
  if (lower % 2 !== 0 || lower > upper || upper > capacity || lower < (isLeaf ? 2 : 4)) {
    return { at: 0, reason: 'a page has invalid free space bounds' };
  }
  let before = span.from;
  let used = 0;
  for (let i = 0; i < lower / 2; i++) {
    const node = nodeOffset(page, i);
    const size = node < headerBytes + upper ? 0 : nodeSize(page, node, isLeaf);
    if (size === 0 || node + size > page.length) {
      return { at: headerBytes + 2 * i, reason: 'a node is outside its page' };
    }
    used += size + (size % 2);
    if (i === 0 && !isLeaf) continue;
    const key = keyAt(page, node);
    const order = before === undefined ? 1 : compare(key, before);
    // The first key of a page may equal the separator key in its parent.
    if (order < 0 || (order === 0 && i > (isLeaf ? 0 : 1))) return outOfOrder(node, key);
    before = key;
  }
  if (before !== undefined && span.to !== undefined && compare(before, span.to) >= 0) {
    return outOfOrder(nodeOffset(page, lower / 2 - 1), before);
  }
  return used === capacity - upper ? undefined : { at: 0, reason: 'the nodes of a page do not fill it' };
}

/**
 * Returns whether a leaf of the main tree is valid in isolation. If not, {@link findFault} gives
 * the reason. Startup checks every leaf, so this fast path is a single loop without calls or
 * allocations.
 */
export function isValidLeaf(page: Buffer): boolean {
  const lower = page[20]! + page[21]! * 256;
  const upper = page[22]! + page[23]! * 256;
  const { length } = page;
  if (lower % 2 !== 0 || lower > upper || upper > length - headerBytes || lower < 2) return false;
  let used = 0;
  let before = 0;
  let beforeBytes = 0;
  for (let slot = headerBytes; slot < headerBytes + lower; slot += 2) {
    const node = headerBytes + page[slot]! + page[slot + 1]! * 256;
    const key = node + nodeBytes;
    if (node < headerBytes + upper || key > length) return false;
    const keyBytes = page[node + 6]! + page[node + 7]! * 256;
    if (page[node + 5] !== 0 || keyBytes === 0) return false;
    const flags = page[node + 4]!;
    let size = nodeBytes + keyBytes;
    if (flags === NodeFlags.largeValue) size += largeValueBytes;
    // Reject unknown flags, and inline values that are too large for a page.
    else if ((page[node + 2]! | page[node + 3]! | flags) !== 0) return false;
    else size += page[node]! + page[node + 1]! * 256;
    if (node + size > length) return false;
    used += size + (size % 2);
    const shorter = keyBytes < beforeBytes ? keyBytes : beforeBytes;
    let same = 0;
    while (same < shorter && page[key + same] === page[before + same]) same++;
    if (same < shorter ? page[key + same]! < page[before + same]! : keyBytes <= beforeBytes) return false;
    before = key;
    beforeBytes = keyBytes;
  }
  return used === length - headerBytes - upper;
}

/** Returns the size of a node, or 0 if its header is invalid or outside the page. */
export function nodeSize(page: Buffer, node: number, isLeaf: boolean): number {
  if (node + nodeBytes > page.length) return 0;
  const keyBytes = wordAt(page, node + 6);
  if (!isLeaf) return nodeBytes + keyBytes;
  const flags = wordAt(page, node + 4);
  if (keyBytes === 0 || flags > NodeFlags.largeValue) return 0;
  return nodeBytes + keyBytes + (flags === NodeFlags.largeValue ? largeValueBytes : page.readUInt32LE(node));
}

function outOfOrder(at: number, { bytes, at: from, end }: ByteRange): Fault {
  return { at, reason: `a key is out of order: ${bytes.toString('hex', from, end)}` };
}

/**
 * Returns the offset of the last node whose key is at most `key`, or -1 if there is none. The first
 * node of a branch sorts before all keys.
 */
export function lastUpTo(page: Buffer, key: Buffer): number {
  const first = kindOf(page) === PageKind.branch ? 1 : 0;
  const above = binarySearch(first, nodeCount(page), (i) => compareKey(page, nodeOffset(page, i), key) > 0);
  return above === 0 ? -1 : nodeOffset(page, above - 1);
}

/** Compares a node's key with `key`. Returns a negative number, zero or a positive number. */
export function compareKey(page: Buffer, node: number, key: Buffer): number {
  const length = wordAt(page, node + 6);
  const at = node + nodeBytes;
  const common = Math.min(length, key.length);
  for (let i = 0; i < common; i++) {
    const order = page[at + i]! - key[i]!;
    if (order !== 0) return order;
  }
  return length - key.length;
}

/** Throws CorruptionError unless `page` is a valid branch or leaf with that page number. */
export function assertValidPage(page: Buffer, number: number, isLeaf: boolean): void {
  const isRight =
    page.length > headerBytes && hasNumber(page, number) && kindOf(page) === (isLeaf ? PageKind.leaf : PageKind.branch);
  const anyKey = { from: undefined, to: undefined };
  if (isRight && ((isLeaf && isValidLeaf(page)) || findFault(page, isLeaf, anyKey, compareBytes) === undefined)) return;
  throw new CorruptionError('backend', 'a page of the store is corrupt', { page: number });
}

/** Compares keys of the main tree in lexicographic byte order. */
export function compareBytes(one: ByteRange, other: ByteRange): number {
  const length = Math.min(one.end - one.at, other.end - other.at);
  for (let i = 0; i < length; i++) {
    const order = one.bytes[one.at + i]! - other.bytes[other.at + i]!;
    if (order !== 0) return order;
  }
  return one.end - one.at - (other.end - other.at);
}

/** Compares keys of the free page tree, which are 8-byte integers. */
export function compareNumbers(one: ByteRange, other: ByteRange): number {
  if (one.end - one.at !== 8 || other.end - other.at !== 8) return Number.NaN;
  const [a, b] = [one.bytes.readBigUInt64LE(one.at), other.bytes.readBigUInt64LE(other.at)];
  return a < b ? -1 : Number(a > b);
}
