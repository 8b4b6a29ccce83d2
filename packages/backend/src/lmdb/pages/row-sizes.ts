/**
 * Reads row sizes from the tree pages of a data file, skipping overflow pages. With large values,
 * that is about 1% of the file. lmdb has no API for this. A read transaction must pin the pages.
 */
import type { Key } from '@quorate/base';
import type { RowSize } from '../../backend.ts';
import { metaAt, type TreeMeta } from './meta.ts';
import { assertValidPage, childAt, nodeBytes, nodeCount, nodeOffset } from './page.ts';
import type { ReadAt } from './read-at.ts';

/** The main tree as one transaction sees it. */
export interface RowTree {
  readonly pageSize: number;
  /** The root page, or undefined for an empty tree. */
  readonly root: number | undefined;
  readonly depth: number;
}

/** Reads the pages of an lmdb data file by their byte offset. */
export interface PageSource {
  readonly read: ReadAt;
  readonly pageSize: number;
}

/** The tree statistics that lmdb reports for a transaction. */
export type TreeCounts = Pick<TreeMeta, 'branches' | 'leaves' | 'overflows' | 'entries'>;

/**
 * Finds the tree with these counts in the two meta pages. Returns undefined if neither matches or
 * the match is ambiguous.
 */
export function findTree(read: ReadAt, pageSize: number, counts: TreeCounts): RowTree | undefined {
  const trees = [0, pageSize]
    .flatMap((offset) => metaAt(read, offset)?.main ?? [])
    .filter((tree) => hasCounts(tree, counts));
  const [tree, other] = trees;
  if (tree === undefined || (other !== undefined && other.root !== tree.root)) return undefined;
  return { pageSize, root: tree.root, depth: tree.depth };
}

function hasCounts(tree: TreeMeta, counts: TreeCounts): boolean {
  return (['branches', 'leaves', 'overflows', 'entries'] as const).every((field) => tree[field] === counts[field]);
}

/** Yields the row sizes of a bucket in key order. Throws CorruptionError on a corrupt page. */
export function* rowSizes(read: ReadAt, tree: RowTree, bucketId: number): Generator<RowSize, void> {
  if (tree.root !== undefined) yield* sizesBelow({ read, pageSize: tree.pageSize, bucketId }, tree.root, tree.depth);
}

interface Walk extends PageSource {
  readonly bucketId: number;
}

/** Yields the row sizes in a subtree. Leaves are at `level` 1. */
function* sizesBelow(walk: Walk, number: number, level: number): Generator<RowSize, void> {
  const page = pageAt(walk, number, level);
  const count = nodeCount(page);
  for (let i = 0; i < count; i++) {
    const node = nodeOffset(page, i);
    // The first key of a branch is treated as empty.
    const bucketId = level > 1 && i === 0 ? 0 : page[node + nodeBytes]!;
    if (bucketId > walk.bucketId) return;
    if (level === 1) {
      if (bucketId === walk.bucketId) yield { key: keyIn(page, node), sizeBytes: page.readUInt32LE(node) };
      continue;
    }
    const isBefore = i + 1 < count && page[nodeOffset(page, i + 1) + nodeBytes]! < walk.bucketId;
    if (!isBefore) yield* sizesBelow(walk, childAt(page, node), level - 1);
  }
}

/** Returns a node's key without the bucket id. */
function keyIn(page: Buffer, node: number): Key {
  const at = node + nodeBytes;
  return page.toString('latin1', at + 1, at + page.readUInt16LE(node + 6));
}

/** Reads and validates a page. Leaves are at `level` 1. */
export function pageAt({ read, pageSize }: PageSource, number: number, level: number): Buffer {
  const page = Buffer.allocUnsafe(pageSize);
  read(page, 0, pageSize, number * pageSize);
  assertValidPage(page, number, level === 1);
  return page;
}
