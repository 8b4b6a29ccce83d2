/**
 * One page of a tree in the data file of lmdb: where its nodes are, and whether it can be a page
 * that lmdb wrote. The layout is that of the lmdb this package uses (data version 2 with 24-byte
 * page headers), numbers as this machine writes them, little endian:
 *
 * | page | bytes | content |
 * |---|---|---|
 * | all | 0–7 | its own number |
 * | | 8–15 | the transaction that wrote it |
 * | | 18–19 | kind: 1 branch, 2 leaf, 4 overflow, 8 meta |
 * | branch, leaf | 20–21, 22–23 | where free space begins and ends, counted from byte 24 |
 * | | 24– | places of the nodes, 2 bytes each, in the order of their keys, counted from byte 24 |
 * | overflow | 20–23 | how many pages it has; the value begins at byte 24 of the first |
 *
 * | node | bytes | content |
 * |---|---|---|
 * | | 0–3 | leaf: size of the value; branch: low part of the child's page number |
 * | | 4–5 | leaf: flags, 1 for a value in overflow pages; branch: high part of the number |
 * | | 6–7 | size of the key |
 * | | 8– | key, then the value, or the number (8 bytes) and count (at 16, 8 bytes) of overflow pages |
 *
 * Nodes lie side by side behind the free space, each beginning at an even place: together they fill
 * what is not free. The first key of a branch is empty, whatever its bytes are: everything below
 * the second one is there.
 */
import { binarySearch, CorruptionError, type Key } from '@quorate/base';
import type { ByteRange } from '../backend.ts';
import { buckets } from '../buckets.ts';

/** Bytes before the places of the nodes. */
export const headerBytes = 24;
/** Bytes before the key of a node. */
export const nodeBytes = 8;
/** Size of the reference in a leaf's node to a value in overflow pages. */
export const largeValueBytes = 24;

export const PageKind = { branch: 1, leaf: 2, overflow: 4 } as const;

/** Flags of a leaf's node; there are no others in a store of this program. */
const NodeFlags = { none: 0, largeValue: 1 } as const;

/** Keys of a subtree: [from, to). */
export interface Span {
  readonly from: ByteRange | undefined;
  readonly to: ByteRange | undefined;
}

/** Below 0, 0 or above 0, as the first key is before, at or behind the second. */
export type CompareKeys = (one: ByteRange, other: ByteRange) => number;

/** Why a page cannot be what lmdb wrote, and where in it that shows. */
export interface Fault {
  readonly at: number;
  readonly reason: string;
}

/**
 * Two bytes that lie within the page. A start reads some hundred thousand before V8 has compiled
 * anything, and Buffer's own methods make several calls for each.
 */
export function wordAt(page: Buffer, at: number): number {
  return page[at]! | (page[at + 1]! << 8);
}

/** The same of six bytes: the number of a page or of a transaction. */
export function numberAt(page: Buffer, at: number): number {
  return wordAt(page, at) + wordAt(page, at + 2) * 0x1_0000 + wordAt(page, at + 4) * 0x1_0000_0000;
}

/** Which {@link PageKind} a page says it is. */
export function kindOf(page: Buffer): number {
  return wordAt(page, 18);
}

/** Nodes of a page without fault. */
export function nodeCount(page: Buffer): number {
  return wordAt(page, 20) / 2;
}

/** Where in the page its node `i` begins. */
export function nodePlace(page: Buffer, i: number): number {
  return headerBytes + wordAt(page, headerBytes + 2 * i);
}

/** The key of the node that begins at `node`. */
export function keyAt(page: Buffer, node: number): ByteRange {
  const at = node + nodeBytes;
  return { bytes: page, at, end: at + wordAt(page, node + 6) };
}

/** A key of the bucket of keys, as a node has it. */
export function storedRowKey(key: Key): Buffer {
  const bytes = Buffer.allocUnsafe(1 + key.length);
  bytes[0] = buckets.key.id;
  bytes.write(key, 1, 'latin1');
  return bytes;
}

/** The page that a branch's node leads to. */
export function childAt(page: Buffer, node: number): number {
  return numberAt(page, node);
}

/** Whether the value of a leaf's node lies in overflow pages. */
export function isLarge(page: Buffer, node: number): boolean {
  return wordAt(page, node + 4) === NodeFlags.largeValue;
}

/**
 * Looks at bounds, places, sizes and the order of keys; the first thing that is wrong, or
 * undefined.
 */
export function findFault(page: Buffer, isLeaf: boolean, span: Span, compare: CompareKeys): Fault | undefined {
  const room = page.length - headerBytes;
  const lower = wordAt(page, 20);
  const upper = wordAt(page, 22);
  if (lower % 2 !== 0 || lower > upper || upper > room || lower < (isLeaf ? 2 : 4)) {
    return { at: 0, reason: 'the bounds of free space in a page contradict each other' };
  }
  let before = span.from;
  let used = 0;
  for (let i = 0; i < lower / 2; i++) {
    const node = nodePlace(page, i);
    const size = node < headerBytes + upper ? 0 : nodeSize(page, node, isLeaf);
    if (size === 0 || node + size > page.length) {
      return { at: headerBytes + 2 * i, reason: 'a node does not lie in its page' };
    }
    used += size + (size % 2);
    if (i === 0 && !isLeaf) continue;
    const key = keyAt(page, node);
    const order = before === undefined ? 1 : compare(key, before);
    // The first key of a page may be the one that leads to it.
    if (order < 0 || (order === 0 && i > (isLeaf ? 0 : 1))) return outOfOrder(node, key);
    before = key;
  }
  if (before !== undefined && span.to !== undefined && compare(before, span.to) >= 0) {
    return outOfOrder(nodePlace(page, lower / 2 - 1), before);
  }
  return used === room - upper ? undefined : { at: 0, reason: 'the nodes of a page do not fill it' };
}

/**
 * Whether a leaf of rows has no fault by itself, as nearly all pages have none; for the others
 * there is {@link findFault}. All leaves are looked at before a member serves, so this does
 * it in one loop, without a call or an object.
 */
export function isSoundLeaf(page: Buffer): boolean {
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
    // Other flags, and values that cannot lie in a page.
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

/** Bytes of a node, if it ends within its page; 0 for what is no node. */
function nodeSize(page: Buffer, node: number, isLeaf: boolean): number {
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
 * The last node of a page whose key is not above `key`; -1 when all are. The first one of a branch
 * counts as below all keys.
 */
export function lastUpTo(page: Buffer, key: Buffer): number {
  const first = kindOf(page) === PageKind.branch ? 1 : 0;
  const above = binarySearch(first, nodeCount(page), (i) => compareKey(page, nodePlace(page, i), key) > 0);
  return above === 0 ? -1 : nodePlace(page, above - 1);
}

/** Below 0, 0 or above 0, as the key of the node is before, at or behind `key`. */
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

/** Throws CorruptionError unless `page` can be the branch or the leaf of that number. */
export function mustBeSound(page: Buffer, number: number, isLeaf: boolean): void {
  const isRight =
    page.length > headerBytes &&
    numberAt(page, 0) === number &&
    kindOf(page) === (isLeaf ? PageKind.leaf : PageKind.branch);
  const anyKey = { from: undefined, to: undefined };
  if (isRight && ((isLeaf && isSoundLeaf(page)) || findFault(page, isLeaf, anyKey, compareBytes) === undefined)) return;
  throw new CorruptionError('backend', 'a page of the store is damaged', { page: number });
}

/** The order of rows: by bytes, a key before those that it begins. */
export function compareBytes(one: ByteRange, other: ByteRange): number {
  const length = Math.min(one.end - one.at, other.end - other.at);
  for (let i = 0; i < length; i++) {
    const order = one.bytes[one.at + i]! - other.bytes[other.at + i]!;
    if (order !== 0) return order;
  }
  return one.end - one.at - (other.end - other.at);
}

/** The order of the tree of free pages, whose keys are numbers of 8 bytes. */
export function compareNumbers(one: ByteRange, other: ByteRange): number {
  if (one.end - one.at !== 8 || other.end - other.at !== 8) return Number.NaN;
  const [a, b] = [one.bytes.readBigUInt64LE(one.at), other.bytes.readBigUInt64LE(other.at)];
  return a < b ? -1 : Number(a > b);
}
