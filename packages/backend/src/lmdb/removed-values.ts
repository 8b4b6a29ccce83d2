/**
 * Looks at the pages of large values before their rows are removed. lmdb frees as many pages as the
 * first of them says there are: where that is damaged, it would use pages again that hold other
 * rows. A start does not look at them, as it would have to read a page of every value
 * (lmdb-walk.ts). Everything else that lmdb believes lies in the trees.
 *
 * It also brings these pages into memory. lmdb would wait for one after the other, and with each
 * the kernel would read hundreds of kilobytes around it.
 */
import { CorruptionError, type Key } from '@quorate/base';
import { buckets } from '../buckets.ts';
import type { ChangeSet } from '../write-buffer.ts';
import { type LmdbMeta, newestMetaOf } from './lmdb-meta.ts';
import {
  childAt,
  compareKey,
  headerBytes,
  isLarge,
  keyAt,
  kindOf,
  largeValueBytes,
  lastUpTo,
  mustBeSound,
  PageKind,
  storedRowKey,
} from './lmdb-page.ts';
import { type Place, type ReadableFile, readableFile, readPlaces } from './page-reader.ts';
import { type ReadAt, readerOf } from './read-at.ts';

/** Rows that are looked for at once: each may need a page of its own. */
const rowsAtOnce = 1_000;
/**
 * Writes of the log wait behind them in the thread pool; and the commit waits a turn of the event
 * loop for each such group, which is long under load.
 */
const readsAtOnce = 100;

/** A page of a tree, and rows that can only be below it. */
interface Below {
  readonly page: number;
  readonly keys: Buffer[];
}

/** The pages of a large value, as its row names them. */
interface Pages {
  readonly first: number;
  readonly count: number;
}

export class RemovedValues {
  readonly #file: ReadableFile;
  readonly #readNow: ReadAt;

  constructor(descriptor: number) {
    this.#file = readableFile(descriptor);
    this.#readNow = readerOf(descriptor);
  }

  /** Keys of rows that `changes` remove. */
  in(changes: ChangeSet): Key[] {
    const keys: Key[] = [];
    changes.of(buckets.key)?.forEach((key, value) => {
      if (value === null) keys.push(key);
    });
    return keys;
  }

  /**
   * Rejects with CorruptionError when lmdb must not remove the rows of `keys`. Nothing is committed
   * meanwhile.
   */
  async check(keys: readonly Key[]): Promise<void> {
    // By code units, which for latin1 is the order of bytes.
    const sorted = [...keys].sort();
    for (let at = 0; at < sorted.length; at += rowsAtOnce) {
      await this.#check(sorted.slice(at, at + rowsAtOnce).map(storedRowKey));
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
    const places = large.map(({ first }) => ({ position: first * pageSize, length: headerBytes }));
    const heads = await this.#readInGroups(places);
    for (const [i, pages] of large.entries()) {
      if (!isHeadOf(heads[i]!, pages, transaction))
        throw new CorruptionError('backend', 'the page of a large value is damaged', { page: pages.first });
    }
  }

  #meta(): LmdbMeta {
    const newest = newestMetaOf(this.#readNow);
    if (newest === undefined) throw new CorruptionError('backend', 'a meta page is damaged', {});
    return newest;
  }

  async #read(level: readonly Below[], pageSize: number, isLeaf: boolean): Promise<Buffer[]> {
    const places = level.map(({ page }) => ({ position: page * pageSize, length: pageSize }));
    const pages = await this.#readInGroups(places);
    for (const [i, { page }] of level.entries()) mustBeSound(pages[i]!, page, isLeaf);
    return pages;
  }

  async #readInGroups(places: readonly Place[]): Promise<Buffer[]> {
    const found: Buffer[] = [];
    for (let at = 0; at < places.length; at += readsAtOnce) {
      found.push(...(await readPlaces(this.#file, places.slice(at, at + readsAtOnce))));
    }
    return found;
  }
}

/** Divides ascending `keys` among the pages that a branch names. */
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

/** Where the large values of those `keys` lie that a leaf has. */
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
    head.readUIntLE(0, 6) === first &&
    head.readBigUInt64LE(8) <= transaction &&
    kindOf(head) === PageKind.overflow &&
    head.readUInt32LE(20) === count
  );
}
