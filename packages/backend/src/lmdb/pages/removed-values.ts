/**
 * Verifies the overflow pages of large values before their rows are removed. lmdb frees as many
 * pages as the first page's header says, so a corrupt header would make it reuse pages that hold
 * other rows. Startup skips this check because it would read a page of every value. Everything else
 * that lmdb relies on is in the trees.
 *
 * This also prefetches the pages. lmdb would fault them in one by one, and each fault makes the
 * kernel read hundreds of kilobytes around it.
 */
import { CorruptionError, type Key } from '@quorate/base';
import { buckets } from '../../buckets.ts';
import { PutBatch } from '../../put-batch.ts';
import type { ChangeSet } from '../../write-buffer.ts';
import { type LmdbMeta, newestMetaOf } from './meta.ts';
import {
  assertValidPage,
  childAt,
  compareKey,
  hasNumber,
  headerBytes,
  isLarge,
  keyAt,
  kindOf,
  largeValueBytes,
  lastUpTo,
  PageKind,
  storedRowKey,
} from './page.ts';
import { type Extent, type ReadableFile, type ReadCall, readableFile, readExtents } from './page-reader.ts';
import { type ReadAt, readerOf } from './read-at.ts';

/** Number of rows to look up per batch. Each may need a separate page. */
const rowsPerBatch = 1_000;
/**
 * Maximum concurrent reads. WAL writes queue behind them in the thread pool, but each group also
 * delays the commit by an event loop iteration, which is long under load.
 */
const concurrentReadsMax = 100;

/** A tree page and the keys that belong in its subtree. */
interface Below {
  readonly page: number;
  readonly keys: Buffer[];
}

/** The overflow pages of a large value, as recorded in its leaf node. */
interface Pages {
  readonly first: number;
  readonly count: number;
}

export class RemovedValues {
  readonly #file: ReadableFile;
  readonly #readNow: ReadAt;

  constructor(descriptor: number, read?: ReadCall) {
    this.#file = readableFile(descriptor, read);
    this.#readNow = readerOf(descriptor);
  }

  /** Returns the keys that `changes` removes from the key bucket. */
  in(changes: ChangeSet): Key[] {
    const keys: Key[] = [];
    for (const segment of changes.of(buckets.key)) {
      if (segment instanceof PutBatch) continue;
      segment.forEach((key, value) => {
        if (value === null) keys.push(key);
      });
    }
    return keys;
  }

  /**
   * Rejects with CorruptionError if it is unsafe for lmdb to remove these rows. No commit may run
   * during the check.
   */
  async check(keys: readonly Key[]): Promise<void> {
    // The default sort compares code units, which is byte order for latin1.
    const sorted = [...keys].sort();
    for (let at = 0; at < sorted.length; at += rowsPerBatch) {
      await this.#check(sorted.slice(at, at + rowsPerBatch).map(storedRowKey));
    }
  }

  async #check(keys: Buffer[]): Promise<void> {
    const { main, pageSize, transaction } = this.#meta();
    if (main.root === undefined) return;
    let level: Below[] = [{ page: main.root, keys }];
    for (let depth = main.depth; depth > 1; depth--) {
      const pages = await this.#read(level, pageSize, false);
      level = level.flatMap(({ keys: below }, i) => childrenWith(pages[i]!, below));
    }
    const leaves = await this.#read(level, pageSize, true);
    const large = level.flatMap(({ keys: below }, i) => largeIn(leaves[i]!, below));
    const extents = large.map(({ first }) => ({ position: first * pageSize, length: headerBytes }));
    const heads = await this.#readInGroups(extents);
    for (const [i, pages] of large.entries()) {
      if (!isHeadOf(heads[i]!, pages, transaction))
        throw new CorruptionError('backend', 'the overflow page of a large value is corrupt', { page: pages.first });
    }
  }

  #meta(): LmdbMeta {
    const newest = newestMetaOf(this.#readNow);
    if (newest === undefined) throw new CorruptionError('backend', 'a meta page is corrupt', {});
    return newest;
  }

  async #read(level: readonly Below[], pageSize: number, isLeaf: boolean): Promise<Buffer[]> {
    const extents = level.map(({ page }) => ({ position: page * pageSize, length: pageSize }));
    const pages = await this.#readInGroups(extents);
    for (const [i, { page }] of level.entries()) assertValidPage(pages[i]!, page, isLeaf);
    return pages;
  }

  async #readInGroups(extents: readonly Extent[]): Promise<Buffer[]> {
    const found: Buffer[] = [];
    for (let at = 0; at < extents.length; at += concurrentReadsMax) {
      found.push(...(await readExtents(this.#file, extents.slice(at, at + concurrentReadsMax))));
    }
    return found;
  }
}

/** Partitions ascending `keys` among the children of a branch. */
function childrenWith(branch: Buffer, keys: readonly Buffer[]): Below[] {
  const children: Below[] = [];
  for (const key of keys) {
    const page = childAt(branch, lastUpTo(branch, key));
    const last = children.at(-1);
    if (last?.page === page) last.keys.push(key);
    else children.push({ page, keys: [key] });
  }
  return children;
}

/** Returns the overflow pages of those `keys` that have large values in this leaf. */
function largeIn(leaf: Buffer, keys: readonly Buffer[]): Pages[] {
  const pages: Pages[] = [];
  for (const key of keys) {
    const node = lastUpTo(leaf, key);
    if (node < 0 || compareKey(leaf, node, key) !== 0 || !isLarge(leaf, node)) continue;
    const { end } = keyAt(leaf, node);
    pages.push({ first: leaf.readUIntLE(end, 6), count: leaf.readUIntLE(end + largeValueBytes - 8, 6) });
  }
  return pages;
}

function isHeadOf(head: Buffer, { first, count }: Pages, transaction: bigint): boolean {
  return (
    head.length === headerBytes &&
    hasNumber(head, first) &&
    head.readBigUInt64LE(8) <= transaction &&
    kindOf(head) === PageKind.overflow &&
    head.readUInt32LE(20) === count
  );
}
