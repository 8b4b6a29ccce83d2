/**
 * Reads the data file of a store page by page, without lmdb, and says where it is damaged. When
 * lmdb itself meets damage, it may end the process or go round in circles. Nothing is written, no
 * lock file is touched. The walk checks the meta pages (lmdb-meta.ts), each page by itself
 * (lmdb-page.ts), whether the keys below a branch are those it says, whether each page is in use
 * once, or free (lmdb-free-pages.ts), and whether there is as much of everything as the meta page
 * says. Values, if requested, are checked against the checksum of rows without one of their own
 * (row-checksum.ts); package mvcc checks those of the key bucket.
 */
import { type Key, keyFromBytes } from '@quorate/base';
import type { ByteRange, FirstReading } from '../backend.ts';
import { buckets } from '../buckets.ts';
import { valueIn } from '../row-checksum.ts';
import { LeafNode } from './leaf-node.ts';
import { PageUse, takeFreePages } from './lmdb-free-pages.ts';
import { type LmdbMeta, readLmdbMeta, type TreeMeta } from './lmdb-meta.ts';
import {
  type CompareKeys,
  childAt,
  compareBytes,
  compareKey,
  compareNumbers,
  findFault,
  headerBytes,
  isLarge,
  isSoundLeaf,
  keyAt,
  kindOf,
  largeValueBytes,
  nodeBytes,
  nodeCount,
  nodePlace,
  numberAt,
  PageKind,
  type Span,
  storedRowKey,
  wordAt,
} from './lmdb-page.ts';
import { type Place, PlaceMemory, type ReadableFile, readPlaces } from './page-reader.ts';
import { mustBeOfKnownFormat } from './stored-format.ts';

/** A row as it stands in the file. */
export interface WalkedRow {
  /** Which bucket; one that is not known to this program stays a number. */
  readonly bucketId: number;
  readonly key: Key;
  readonly value: Buffer;
  /** Where its node begins in the file. */
  readonly offset: number;
}

/** Receives the results of the walk, rows in key order. */
export interface WalkSink extends FirstReading {
  /**
   * Called for each row, unless there is a visitor. Without either, values are not read, nor the
   * pages of large ones in the key bucket that are not wanted: those are looked at before lmdb
   * frees them (removed-values.ts).
   */
  onRow?(row: WalkedRow): void;
  /** Called for damage. Pages below a damaged one are skipped. */
  onProblem(offset: number, reason: string): void;
}

/** No tree is deeper: a page holds two keys at least. */
const depthMax = 32;
/** Large values are read together up to about so many bytes. */
const largeBytesAtOnce = 4 * 1024 * 1024;
const nowhere: Place = { position: 0, length: 0 };

/**
 * Walks every row of the store in `file`. Rejects only when the disk does, and with
 * UnsupportedError when a later version wrote it.
 */
export async function walkLmdbFile(file: ReadableFile, sink: WalkSink): Promise<void> {
  await mustBeOfKnownFormat(file);
  const meta = await readLmdbMeta(file, sink);
  if (meta === undefined) return;
  const size = await file.size();
  const needed = (meta.lastPage + 1) * meta.pageSize;
  const use = new PageUse(meta.lastPage + 1);
  const walk = new Walk(file, meta, use, sink);
  await walk.tree(meta.main, {
    name: 'rows',
    compare: compareBytes,
    onNode: tellerOf(sink),
  });
  await walk.tree(meta.free, {
    name: 'free pages',
    compare: compareNumbers,
    onNode: ({ offset, value }) => {
      const reason = takeFreePages(bytesOf(value), use);
      if (reason !== undefined) sink.onProblem(offset, reason);
    },
  });
  // lmdb never writes pages that are free, so a file may end before them, but not before one that
  // is used.
  if (size < needed && use.highest * meta.pageSize >= size) {
    sink.onProblem(size, `the file is cut off: its last page in use is ${use.highest}`);
  }
}

interface TreeKind {
  readonly name: string;
  readonly compare: CompareKeys;
  /** Undefined when values are not needed. */
  readonly onNode: ((node: LeafNode) => void) | undefined;
}

/** The callback for the nodes of rows. */
function tellerOf(sink: WalkSink): TreeKind['onNode'] {
  const { visitor } = sink;
  if (visitor === undefined) return sink.onRow === undefined ? undefined : (node) => tellRow(node, sink);
  return ({ key, value }) => {
    if (key.bytes[key.at] !== buckets.key.id) return;
    key.at++;
    visitor.row(key, value);
  };
}

/** A row whose value is not what was stored is a problem, and no row. */
function tellRow({ offset, key: place, value: stored }: LeafNode, sink: WalkSink): void {
  const bytes = bytesOf(place);
  const bucketId = bytes[0]!;
  const key = keyFromBytes(bytes.subarray(1));
  const value = valueIn(bucketId, key, Buffer.from(bytesOf(stored)));
  if (value === undefined) {
    sink.onProblem(offset, `a row does not match its checksum: key ${bytes.toString('hex')}`);
    return;
  }
  sink.onRow?.({ bucketId, key, value, offset });
}

/** Where a page was named, and what it must be. */
interface Visit {
  readonly page: number;
  /** What lies there; empty for a page that there is not. */
  readonly bytes: Buffer;
  /** In the file. */
  readonly from: number;
  /** 1 for a leaf. */
  readonly level: number;
  readonly span: Span;
}

const anyKey: Span = { from: undefined, to: undefined };

class Walk {
  readonly #file: ReadableFile;
  readonly #meta: LmdbMeta;
  readonly #use: PageUse;
  readonly #sink: WalkSink;
  readonly #node = new LeafNode();
  readonly #lastTransaction: number;
  /** With the id of its bucket. */
  readonly #wantedFrom: Buffer | undefined;
  /** For the leaves of a branch, and for those of the next one. */
  readonly #leafMemory = [new PlaceMemory(), new PlaceMemory()] as const;
  #leafReads = 0;
  readonly #largeMemory = new PlaceMemory();
  #counts = { branches: 0, leaves: 0, overflows: 0, entries: 0 };
  #problems = 0;

  constructor(file: ReadableFile, meta: LmdbMeta, use: PageUse, sink: WalkSink) {
    this.#file = file;
    this.#meta = meta;
    this.#lastTransaction = Number(meta.transaction);
    this.#use = use;
    this.#sink = sink;
    const { wantedFrom } = sink;
    if (wantedFrom !== undefined) this.#wantedFrom = storedRowKey(wantedFrom);
  }

  /** Walks one tree and holds what it found against what its meta page says. */
  async tree(tree: TreeMeta, kind: TreeKind): Promise<void> {
    this.#counts = { branches: 0, leaves: 0, overflows: 0, entries: 0 };
    this.#problems = 0;
    const from = this.#meta.offset;
    if (tree.root !== undefined) {
      const [bytes] = await this.#read([tree.root], tree.depth);
      await this.#visit({ page: tree.root, bytes: bytes!, from, level: tree.depth, span: anyKey }, kind);
    }
    // With a page passed over the counts cannot be right.
    if (this.#problems > 0) return;
    for (const field of ['branches', 'leaves', 'overflows', 'entries'] as const) {
      const [found, expected] = [this.#counts[field], tree[field]];
      if (found !== expected) {
        this.#problem(from, `the tree of ${kind.name} has ${found} ${field}, its meta page says ${expected}`);
      }
    }
  }

  /** `below` are the pages that a branch names, if they are being read already. */
  async #visit(visit: Visit, kind: TreeKind, below?: Promise<Buffer[]>): Promise<void> {
    const { bytes, level } = visit;
    if (!this.#isSound(visit, kind)) return;
    if (level === 1) return this.#leaf(visit, kind);
    this.#counts.branches++;
    const pages = await (below ?? this.#read(childrenOf(bytes), level - 1));
    if (level === 2) return this.#leaves(visit, pages, 0, kind);
    let ahead = this.#ahead(pages[0], level - 1, kind);
    for (let i = 0; i < pages.length; i++) {
      const itsPages = ahead;
      ahead = this.#ahead(pages[i + 1], level - 1, kind);
      await this.#visit(this.#below(visit, pages, i), kind, itsPages);
      // Their memory is used again, also when they were passed over.
      await itsPages?.catch(() => {});
    }
  }

  /**
   * The leaves below a branch, from number `first` on. Most have no large values: to wait for each
   * would take longer than to look at it.
   */
  #leaves(branch: Visit, pages: readonly Buffer[], first: number, kind: TreeKind): Promise<void> | undefined {
    for (let i = first; i < pages.length; i++) {
      const leaf = this.#below(branch, pages, i);
      if (!this.#isSound(leaf, kind)) continue;
      const rest = this.#leaf(leaf, kind);
      if (rest !== undefined) return rest.then(() => this.#leaves(branch, pages, i + 1, kind));
    }
    return undefined;
  }

  /** The page that node `i` of a branch names; `pages` are those of all of them. */
  #below({ page, bytes, level, span }: Visit, pages: readonly Buffer[], i: number): Visit {
    const node = nodePlace(bytes, i);
    return {
      page: childAt(bytes, node),
      bytes: pages[i]!,
      from: page * this.#meta.pageSize + node,
      level: level - 1,
      span: {
        from: i === 0 ? span.from : keyAt(bytes, node),
        to: i + 1 < pages.length ? keyAt(bytes, nodePlace(bytes, i + 1)) : span.to,
      },
    };
  }

  /** Whether the page is what its tree needs there; reports what is not. */
  #isSound({ page, bytes, from, level, span }: Visit, { compare }: TreeKind): boolean {
    if (level < 1 || level > depthMax) return this.#refuse(from, 'a tree is not as deep as its meta page says');
    const isLeaf = level === 1;
    if (!this.#take(page, bytes, from, isLeaf ? PageKind.leaf : PageKind.branch)) return false;
    if (isLeaf && compare === compareBytes && isSoundLeaf(bytes) && isWithin(bytes, span)) return true;
    const fault = findFault(bytes, isLeaf, span, compare);
    return fault === undefined || this.#refuse(page * this.#meta.pageSize + fault.at, fault.reason);
  }

  /** Undefined when all is done at once. */
  #leaf({ page, bytes }: Visit, kind: TreeKind): Promise<void> | undefined {
    const count = nodeCount(bytes);
    this.#counts.leaves++;
    this.#counts.entries += count;
    const base = page * this.#meta.pageSize;
    const node = this.#node;
    for (let i = 0; i < count; i++) {
      const at = nodePlace(bytes, i);
      if (isLarge(bytes, at)) {
        if (kind.onNode !== undefined || this.#isWanted(bytes, at)) return this.#restOfLeaf(bytes, i, base, kind);
        this.#takeUnread(bytes, at, base);
        continue;
      }
      if (kind.onNode === undefined) continue;
      node.moveTo(bytes, at, base);
      kind.onNode(node);
    }
    return undefined;
  }

  /** Whether the pages of a large value are read although nobody is shown it. */
  #isWanted(leaf: Buffer, node: number): boolean {
    if (leaf[node + nodeBytes] !== buckets.key.id) return true;
    return this.#wantedFrom !== undefined && compareKey(leaf, node, this.#wantedFrom) >= 0;
  }

  /** The nodes from `first` on. */
  async #restOfLeaf(bytes: Buffer, first: number, base: number, { onNode }: TreeKind): Promise<void> {
    const count = nodeCount(bytes);
    const node = this.#node;
    let large: Buffer[] = [];
    let taken = 0;
    for (let i = first; i < count; i++) {
      const at = nodePlace(bytes, i);
      if (isLarge(bytes, at)) {
        if (taken === large.length) {
          large = await this.#readLarge(bytes, i, onNode !== undefined || this.#wantedFrom !== undefined);
          taken = 0;
        }
        const value = large[taken++]!;
        if (!this.#takeLarge(bytes, at, base, value) || onNode === undefined) continue;
        node.moveTo(bytes, at, base);
        if (!node.takeLarge(value)) {
          this.#problem(base + at, 'a large value is cut off');
          continue;
        }
      } else {
        if (onNode === undefined) continue;
        node.moveTo(bytes, at, base);
      }
      onNode(node);
    }
  }

  /**
   * Reads pages; those that there are not are empty. Leaves are good until the next but one read.
   */
  #read(pages: readonly number[], level: number): Promise<Buffer[]> {
    const { pageSize } = this.#meta;
    return readPlaces(
      this.#file,
      pages.map((page) => (this.#isThere(page) ? { position: page * pageSize, length: pageSize } : nowhere)),
      level === 1 ? this.#leafMemory[this.#leafReads++ & 1] : undefined,
    );
  }

  /** Begins to read what a branch names, while others are looked at. */
  #ahead(bytes: Buffer | undefined, level: number, { compare }: TreeKind): Promise<Buffer[]> | undefined {
    if (level < 2 || bytes?.length !== this.#meta.pageSize || kindOf(bytes) !== PageKind.branch) return undefined;
    if (findFault(bytes, false, anyKey, compare) !== undefined) return undefined;
    const pages = this.#read(childrenOf(bytes), level - 1);
    // Whoever awaits them gets the error; after an earlier one nobody does.
    pages.catch(() => {});
    return pages;
  }

  #isThere(page: number): boolean {
    return page >= 2 && page <= this.#meta.lastPage;
  }

  /** Whether the page can be one of this kind and is used once. */
  #take(page: number, bytes: Buffer, from: number, kind: number): boolean {
    if (!this.#isThere(page)) return this.#refuse(from, `names page ${page}, which there is not`);
    const base = page * this.#meta.pageSize;
    if (!this.#use.use(page)) return this.#refuse(from, `names page ${page}, which is in use elsewhere`);
    if (bytes.length < this.#meta.pageSize) return this.#refuse(base, 'the page is cut off');
    if (numberAt(bytes, 0) !== page || wordAt(bytes, 6) !== 0) {
      return this.#refuse(base, 'the page does not bear its own number');
    }
    if (numberAt(bytes, 8) > this.#lastTransaction || wordAt(bytes, 14) !== 0)
      return this.#refuse(base, 'the page is of a later transaction');
    const found = kindOf(bytes);
    return found === kind || this.#refuse(base, `a page of kind ${found} where one of kind ${kind} belongs`);
  }

  /**
   * Reads the large values of a leaf from its node `from` on, about as many bytes as fit into
   * memory easily: with the header of their first page, or that page alone.
   */
  #readLarge(bytes: Buffer, from: number, withValues: boolean): Promise<Buffer[]> {
    const { pageSize } = this.#meta;
    const places: Place[] = [];
    let sizeBytes = 0;
    for (let i = from; i < nodeCount(bytes) && sizeBytes < largeBytesAtOnce; i++) {
      const node = nodePlace(bytes, i);
      if (!isLarge(bytes, node)) continue;
      const { first, isPossible } = this.#largePlace(bytes, node);
      const length = withValues ? Math.max(pageSize, headerBytes + bytes.readUInt32LE(node)) : pageSize;
      places.push(isPossible ? { position: first * pageSize, length } : nowhere);
      sizeBytes += length;
    }
    return readPlaces(this.#file, places, this.#largeMemory);
  }

  /** The overflow pages that a node names, and whether its value can lie there. */
  #largePlace(bytes: Buffer, node: number): { first: number; count: number; isPossible: boolean } {
    const { pageSize, lastPage } = this.#meta;
    const { end } = keyAt(bytes, node);
    const first = bytes.readUIntLE(end, 6);
    const count = bytes.readUIntLE(end + largeValueBytes - 8, 6);
    const needed = Math.ceil((headerBytes + bytes.readUInt32LE(node)) / pageSize);
    return { first, count, isPossible: count >= needed && first + count - 1 <= lastPage };
  }

  /** Whether the value of a node lies in its overflow pages; `value` is what was read there. */
  #takeLarge(bytes: Buffer, node: number, base: number, value: Buffer): boolean {
    const offset = base + node;
    const { first, count, isPossible } = this.#largePlace(bytes, node);
    if (!isPossible) return this.#refuseLarge(bytes, node, base);
    if (!this.#take(first, value, offset, PageKind.overflow)) return false;
    if (value.readUInt32LE(20) !== count) {
      return this.#refuse(first * this.#meta.pageSize, 'a large value has other pages than its key says');
    }
    return this.#usePages(first + 1, first + count, offset, count);
  }

  /** The same for a value whose pages are not read. */
  #takeUnread(bytes: Buffer, node: number, base: number): boolean {
    const { first, count, isPossible } = this.#largePlace(bytes, node);
    if (!isPossible || !this.#isThere(first)) return this.#refuseLarge(bytes, node, base);
    return this.#usePages(first, first + count, base + node, count);
  }

  /** Notes the pages [from, to) as those of a large value that has `count`. */
  #usePages(from: number, to: number, offset: number, count: number): boolean {
    for (let page = from; page < to; page++) {
      if (!this.#use.use(page)) return this.#refuse(offset, `names page ${page}, which is in use elsewhere`);
    }
    this.#counts.overflows += count;
    return true;
  }

  #refuseLarge(bytes: Buffer, node: number, base: number): false {
    const { at, end } = keyAt(bytes, node);
    return this.#refuse(base + node, `a large value does not lie in its pages: key ${bytes.toString('hex', at, end)}`);
  }

  #refuse(offset: number, reason: string): false {
    this.#problem(offset, reason);
    return false;
  }

  #problem(offset: number, reason: string): void {
    this.#problems++;
    this.#sink.onProblem(offset, reason);
  }
}

/** Whether the keys of a leaf, which are in order, are those that belong there. */
function isWithin(leaf: Buffer, { from, to }: Span): boolean {
  const first = keyAt(leaf, nodePlace(leaf, 0));
  const last = keyAt(leaf, nodePlace(leaf, nodeCount(leaf) - 1));
  return (from === undefined || compareBytes(first, from) >= 0) && (to === undefined || compareBytes(last, to) < 0);
}

/** The pages that a branch without fault names. */
function childrenOf(branch: Buffer): number[] {
  return Array.from({ length: nodeCount(branch) }, (_, i) => childAt(branch, nodePlace(branch, i)));
}

function bytesOf({ bytes, at, end }: ByteRange): Buffer {
  return bytes.subarray(at, end);
}
