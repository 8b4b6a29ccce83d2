/**
 * Checks the invariants that bbolt asserts or relies on when it modifies a file. A violation
 * crashes its process, also on every restart. They come from bbolt's node.go, bucket.go,
 * tx_check.go and freelist. This code is independent of our reader and writer, which could share a
 * bug.
 */

const headerBytes = 16;
const elementBytes = 16;
const bucketBytes = 16;
const keyBytesMax = 32_768;
const flagOf = { branch: 1, leaf: 2, meta: 4, freelist: 16 } as const;
const noFreelist = 0xffff_ffff_ffff_ffffn;

interface Page {
  readonly id: number;
  readonly flags: number;
  readonly count: number;
  readonly bytes: Buffer;
}

interface Element {
  readonly key: Buffer;
  /** Set only in a leaf. */
  readonly value: Buffer;
  readonly isBucket: boolean;
  /** The child's page ID; set only in a branch. */
  readonly child: number;
}

/** The key range between a page's key in its parent and the next key there. */
interface Span {
  /** Undefined for the root of a tree. */
  readonly from: Buffer | undefined;
  readonly to: Buffer | undefined;
}

/**
 * Returns the depth of the deepest tree in the file. Throws an error that names the first violated
 * invariant and its page.
 */
export function levelsByRules(file: Buffer): number {
  return new Walk(file).all();
}

class Walk {
  readonly #file: Buffer;
  readonly #pageBytes: number;
  readonly #pageCount: number;
  readonly #root: number;
  /** Maps each page to its purpose. */
  readonly #used = new Map<number, string>([
    [0, 'meta page'],
    [1, 'meta page'],
  ]);
  #levels = 0;

  constructor(file: Buffer) {
    this.#file = file;
    this.#pageBytes = file.readUInt32LE(headerBytes + 8);
    const metas = [0, 1].map((id) => this.#meta(id));
    const newest = metas[0]!.transaction > metas[1]!.transaction ? metas[0]! : metas[1]!;
    this.#pageCount = newest.pageCount;
    this.#root = newest.root;
    must(newest.root < newest.pageCount, 0, 'its root is beyond the last page');
    must(newest.pageCount * this.#pageBytes <= file.length, 0, 'the file is shorter than its page count');
    if (newest.freelist !== noFreelist) this.#freelist(Number(newest.freelist));
  }

  all(): number {
    this.#bucket(this.#root);
    for (let id = 0; id < this.#pageCount; id++) must(this.#used.has(id), id, 'neither in use nor free');
    return this.#levels;
  }

  #meta(id: number): { pageCount: number; root: number; freelist: bigint; transaction: bigint } {
    const page = this.#file.subarray(id * this.#pageBytes, (id + 1) * this.#pageBytes);
    must(page.length === this.#pageBytes && page.readBigUInt64LE(0) === BigInt(id), id, 'wrong page ID');
    must(page.readUInt16LE(8) === flagOf.meta, id, 'not a meta page');
    const meta = page.subarray(headerBytes);
    must(meta.readUInt32LE(0) === 0xed0cdaed && meta.readUInt32LE(4) === 2, id, 'wrong magic number or version');
    must(meta.readUInt32LE(8) === this.#pageBytes, id, 'the meta pages disagree about the page size');
    must(meta.readBigUInt64LE(56) === checksumOf(meta.subarray(0, 56)), id, 'its checksum is wrong');
    const transaction = meta.readBigUInt64LE(48);
    must(transaction % 2n === BigInt(id), id, 'its transaction belongs to the other meta page');
    return {
      root: Number(meta.readBigUInt64LE(16)),
      freelist: meta.readBigUInt64LE(32),
      pageCount: Number(meta.readBigUInt64LE(40)),
      transaction,
    };
  }

  #freelist(id: number): void {
    const { flags, count, bytes } = this.#page(id, 'freelist');
    must(flags === flagOf.freelist, id, 'not a freelist');
    // A long freelist stores its length in its first element.
    const isLong = count === 0xffff;
    const length = isLong ? Number(bytes.readBigUInt64LE(headerBytes)) : count;
    const start = headerBytes + (isLong ? 8 : 0);
    let previous = 1;
    for (let i = 0; i < length; i++) {
      const free = Number(bytes.readBigUInt64LE(start + 8 * i));
      must(free > previous && free < this.#pageCount, id, `it lists page ${free} after ${previous}`);
      this.#use(free, 'free');
      previous = free;
    }
  }

  #bucket(root: number): void {
    const levels = this.#tree(root, { from: undefined, to: undefined });
    this.#levels = Math.max(this.#levels, levels);
  }

  /** Returns the number of levels. */
  #tree(id: number, span: Span): number {
    const page = this.#page(id, 'part of a tree');
    const elements = this.#elements(page, span);
    if (page.flags === flagOf.leaf) {
      for (const element of elements) if (element.isBucket) this.#bucketRow(id, element);
      return 1;
    }
    must(elements.length >= 2, id, `a branch with ${elements.length} children`);
    const levels = elements.map(({ key, child }, i) =>
      this.#tree(child, { from: key, to: elements[i + 1]?.key ?? span.to }),
    );
    // bbolt merges siblings without checking that they are of the same kind.
    must(new Set(levels).size === 1, id, 'its children have different depths');
    return levels[0]! + 1;
  }

  #bucketRow(id: number, { value }: Element): void {
    must(value.length >= bucketBytes, id, 'a bucket without its header');
    const root = Number(value.readBigUInt64LE(0));
    if (root > 0) {
      this.#bucket(root);
      return;
    }
    const inline = pageOf(value.subarray(bucketBytes), 0);
    must(inline.flags === flagOf.leaf, id, 'an inline bucket that is not a leaf');
    const rows = this.#elements(inline, { from: undefined, to: undefined });
    must(!rows.some(({ isBucket }) => isBucket), id, 'a nested bucket in an inline bucket');
  }

  /** Returns the rows of a leaf or the children of a branch. */
  #elements({ id, flags, count, bytes }: Page, { from, to }: Span): Element[] {
    must(flags === flagOf.leaf || flags === flagOf.branch, id, `neither a branch nor a leaf (flags ${flags})`);
    must(count < 0xffff, id, 'too many elements');
    const elements = Array.from({ length: count }, (_, i) => elementOf(bytes, headerBytes + i * elementBytes, flags));
    for (const [i, { key }] of elements.entries()) {
      must(key.length > 0 && key.length <= keyBytesMax, id, `a key of ${key.length} bytes`);
      must(i === 0 || key.compare(elements[i - 1]!.key) > 0, id, 'its keys do not ascend');
      must(to === undefined || key.compare(to) < 0, id, 'a key that belongs to the next page');
    }
    // bbolt uses this key to find the page in its parent when it rewrites the page.
    if (from !== undefined)
      must(elements[0]?.key.equals(from) === true, id, 'its first key differs from its key in the parent');
    return elements;
  }

  /** Reads a page, and marks it and its overflow pages as used for `use`. */
  #page(id: number, use: string): Page {
    must(id > 1 && id < this.#pageCount, id, 'outside of the file');
    const start = id * this.#pageBytes;
    const pages = 1 + this.#file.readUInt32LE(start + 12);
    for (let i = 0; i < pages; i++) this.#use(id + i, use);
    must(id + pages <= this.#pageCount, id, 'it reaches beyond the last page');
    return pageOf(this.#file.subarray(start, start + pages * this.#pageBytes), id);
  }

  #use(id: number, use: string): void {
    must(!this.#used.has(id), id, `${use}, and ${this.#used.get(id)}`);
    this.#used.set(id, use);
  }
}

function pageOf(bytes: Buffer, id: number): Page {
  must(bytes.length >= headerBytes && bytes.readBigUInt64LE(0) === BigInt(id), id, 'wrong page ID');
  return { id, flags: bytes.readUInt16LE(8), count: bytes.readUInt16LE(10), bytes };
}

/** Parses an element. Throws if it extends beyond the page. */
function elementOf(page: Buffer, at: number, flags: number): Element {
  const numbers = [0, 4, 8, 12].map((offset) => page.readUInt32LE(at + offset)) as [number, number, number, number];
  const isLeaf = flags === flagOf.leaf;
  const [position, keyBytes, valueBytes] = isLeaf ? numbers.slice(1) : [numbers[0], numbers[1], 0];
  const keyAt = at + position!;
  const valueAt = keyAt + keyBytes!;
  must(valueAt + valueBytes! <= page.length, Number(page.readBigUInt64LE(0)), 'an element extends beyond the page');
  return {
    key: page.subarray(keyAt, valueAt),
    value: page.subarray(valueAt, valueAt + valueBytes!),
    isBucket: isLeaf && (numbers[0] & 1) === 1,
    child: isLeaf ? 0 : Number(page.readBigUInt64LE(at + 8)),
  };
}

/** Computes 64-bit FNV-1a. */
function checksumOf(bytes: Buffer): bigint {
  let hash = 14695981039346656037n;
  for (const byte of bytes) hash = ((hash ^ BigInt(byte)) * 1099511628211n) & 0xffff_ffff_ffff_ffffn;
  return hash;
}

function must(isKept: boolean, page: number, broken: string): void {
  if (!isKept) throw new Error(`page ${page}: ${broken}`);
}
