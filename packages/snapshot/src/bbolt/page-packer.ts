/**
 * Assigns rows to pages and pages to file positions, using only the lengths of keys and values.
 * Pages are placed in the order in which they fill up. Once a first pass has computed the size, a
 * file can therefore be written sequentially with one open page per tree level.
 *
 * bbolt panics on a branch with a single child. To prevent one, the two most recent children are
 * held back until another arrives, and the final two always share a page.
 */
import type { Key } from '@quorate/base';
import { bucketHeaderBytes, elementBytes, headerBytes, pageBytes } from './format.ts';

/** The values that the meta pages need before the rest of the file is written. */
export interface BoltLayout {
  readonly rootPage: number;
  readonly pageCount: number;
}

/** Fills the pages that the packer lays out. Leaves are level 0. */
export interface PageFiller {
  /** Completes the open page of `level`, which starts at `page` and spans `pages` pages. */
  close(level: number, page: number, pages: number): void;
  /** Adds a child to the open branch page of `level`. */
  addChild(level: number, key: Key, page: number): void;
  /** Starts the root tree, which lists the buckets. */
  beginRoot(): void;
  addBucket(name: Key, page: number): void;
}

/** Two meta pages and the freelist. */
export const headPages = 3;

interface Child {
  readonly key: Key;
  readonly page: number;
}

interface OpenPage {
  bytes: number;
  count: number;
  firstKey: Key;
  /** The most recent children of a branch, at most {@link childrenMin}, that are held back. */
  readonly waiting: Child[];
}

/** Minimum number of children per branch. */
const childrenMin = 2;

export class PagePacker {
  readonly #filler: PageFiller | undefined;
  /** The open page of each level of the current tree. */
  #levels: OpenPage[] = [newPage()];
  #nextPage = headPages;
  #bucket: Key | undefined;
  readonly #buckets: [name: Key, page: number][] = [];

  constructor(filler?: PageFiller) {
    this.#filler = filler;
  }

  /** Starts the next bucket. Names must be in ascending order. */
  beginBucket(name: Key): void {
    this.#endBucket();
    this.#bucket = name;
  }

  /** Adds a row to the current bucket. Keys must be non-empty and in ascending order. */
  add(key: Key, valueBytes: number): void {
    const dataBytes = key.length + valueBytes;
    if (this.#levels[0]!.count > 0 && !this.#fits(0, elementBytes + dataBytes)) this.#close(0);
    this.#take(0, key, dataBytes);
  }

  /** Completes the last bucket and the root tree. */
  finish(): BoltLayout {
    this.#endBucket();
    this.#filler?.beginRoot();
    for (const [name, page] of this.#buckets) {
      this.add(name, bucketHeaderBytes);
      this.#filler?.addBucket(name, page);
    }
    return { rootPage: this.#endTree(), pageCount: this.#nextPage };
  }

  #endBucket(): void {
    if (this.#bucket !== undefined) this.#buckets.push([this.#bucket, this.#endTree()]);
    this.#bucket = undefined;
  }

  #fits(level: number, neededBytes: number): boolean {
    return this.#levels[level]!.bytes + neededBytes <= pageBytes;
  }

  #take(level: number, key: Key, dataBytes: number): void {
    const open = this.#levels[level]!;
    if (open.count === 0) open.firstKey = key;
    open.bytes += elementBytes + dataBytes;
    open.count++;
  }

  /** Places the open page of a level, and adds it to its parent. */
  #close(level: number): void {
    const key = this.#levels[level]!.firstKey;
    const page = this.#takePage(level);
    this.#levels[level + 1] ??= newPage();
    const { waiting } = this.#levels[level + 1]!;
    waiting.push({ key, page });
    if (waiting.length > childrenMin) this.#addChildren(level + 1, waiting.splice(0, 1));
  }

  /** Adds children to a single branch: the open one, or a new one if they do not fit. */
  #addChildren(level: number, children: readonly Child[]): void {
    const neededBytes = children.reduce((sum, { key }) => sum + elementBytes + key.length, 0);
    if (this.#levels[level]!.count >= childrenMin && !this.#fits(level, neededBytes)) this.#close(level);
    for (const { key, page } of children) {
      this.#take(level, key, key.length);
      this.#filler?.addChild(level, key, page);
    }
  }

  /** Closes all open pages from the leaves up. Returns the root page. */
  #endTree(): number {
    let level = 0;
    for (; ; level++) {
      this.#addChildren(level, this.#levels[level]!.waiting.splice(0));
      if (level === this.#levels.length - 1) break;
      this.#close(level);
    }
    const rootPage = this.#takePage(level);
    this.#levels = [newPage()];
    return rootPage;
  }

  #takePage(level: number): number {
    const open = this.#levels[level]!;
    const page = this.#nextPage;
    const pages = Math.ceil(open.bytes / pageBytes);
    this.#nextPage += pages;
    this.#filler?.close(level, page, pages);
    open.bytes = headerBytes;
    open.count = 0;
    return page;
  }
}

function newPage(): OpenPage {
  return { bytes: headerBytes, count: 0, firstKey: '', waiting: [] };
}
