/**
 * Reads a bbolt file that no process is writing. Only the two meta pages have a checksum, so all
 * other pages are validated before use: pages lie within the file, elements lie within their page,
 * keys ascend within the bounds set by the parent, and no page is referenced twice. A corrupt file
 * therefore causes an error, never an infinite loop, and memory use stays at a few pages.
 */
import type { DiskFile, Key } from '@quorate/base';
import {
  type BoltRow,
  bucketFlag,
  bucketHeaderBytes,
  elementBytes,
  headerBytes,
  type Meta,
  PageFlag,
  pageBytes,
  readHeader,
  readMeta,
  readUint64,
} from './format.ts';
import { PageReader } from './page-reader.ts';

/** The file is corrupt, truncated or not a bbolt file. */
export class BoltError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'BoltError';
  }
}

/** A top-level bucket. */
export interface BoltBucket {
  readonly name: Key;
  /** The root page, or 0 for an inline bucket, whose only page is `inline`. */
  readonly rootPage: number;
  readonly inline: Buffer;
}

/** A page to visit, with the key range that its ancestors allow. */
interface Step {
  readonly page: number;
  readonly from: Key;
  /** Exclusive upper bound; undefined means unbounded. */
  readonly to: Key | undefined;
}

interface Element extends BoltRow {
  readonly isBucket: boolean;
}

/** Rows are read into memory whole. etcd's default request limit is 1.5 MiB. */
const rowBytesMax = 256 * 1024 * 1024;
/** Possible offsets of the second meta page, one for each valid page size. */
const secondMetaOffsets: readonly number[] = Array.from({ length: 16 }, (_, i) => 1024 << i);

export class BoltFile {
  readonly #pages: PageReader;
  readonly #meta: Meta;

  private constructor(file: DiskFile, meta: Meta) {
    this.#pages = new PageReader(file, meta.pageBytes);
    this.#meta = meta;
  }

  /** Reads the meta pages. Rejects with BoltError if both are invalid or the file is truncated. */
  static async open(file: DiskFile): Promise<BoltFile> {
    const meta = await newestMeta(file);
    if (meta === undefined) throw new BoltError('not a bbolt file, or its meta pages are corrupt');
    const sizeBytes = await file.size();
    const wholeBytes = meta.pageCount * meta.pageBytes;
    if (wholeBytes > sizeBytes)
      throw new BoltError(`the file is truncated: it has ${sizeBytes} of ${wholeBytes} bytes`);
    return new BoltFile(file, meta);
  }

  /** Total size of all pages, including free ones. The file may be longer. */
  get sizeBytes(): number {
    return this.#meta.pageCount * this.#meta.pageBytes;
  }

  /** Returns all buckets, sorted by name. Rejects with BoltError. */
  async buckets(): Promise<BoltBucket[]> {
    const buckets: BoltBucket[] = [];
    for await (const elements of this.#leaves(this.#meta.rootPage)) {
      for (const { key, value, isBucket } of elements) {
        if (!isBucket || value.length < bucketHeaderBytes) throw new BoltError('the bucket list is corrupt');
        buckets.push({
          name: key,
          rootPage: readUint64(value, 0),
          inline: Buffer.from(value.subarray(bucketHeaderBytes)),
        });
      }
    }
    return buckets;
  }

  /**
   * Yields the rows of a bucket in key order, one page at a time. Values are views of the read
   * buffer, so copy any that you keep. Rejects with BoltError on corruption.
   */
  async *rows({ name, rootPage, inline }: BoltBucket): AsyncGenerator<readonly BoltRow[]> {
    const leaves = rootPage === 0 ? [this.#inlineRows(inline)] : this.#leaves(rootPage);
    for await (const rows of leaves) {
      if (rows.some(({ isBucket }) => isBucket)) throw new BoltError(`unexpected nested bucket in bucket "${name}"`);
      yield rows;
    }
  }

  #inlineRows(page: Buffer): Element[] {
    if (page.length < headerBytes) throw corrupt(0, 'an inline bucket is truncated');
    const rows = leafElements(page, 0);
    assertAscending(rows, { page: 0, from: '', to: undefined });
    return rows;
  }

  async *#leaves(root: number): AsyncGenerator<Element[]> {
    const seen = new Uint8Array(Math.ceil(this.#meta.pageCount / 8));
    const steps: Step[] = [{ page: root, from: '', to: undefined }];
    for (let step = steps.pop(); step !== undefined; step = steps.pop()) {
      const page = await this.#read(step.page, seen);
      const { flags } = readHeader(page);
      if (flags === PageFlag.leaf) {
        const rows = leafElements(page, step.page);
        assertAscending(rows, step);
        yield rows;
      } else if (flags === PageFlag.branch) {
        const children = branchElements(page, step.page);
        assertAscending(children, step);
        for (let i = children.length - 1; i >= 0; i--) {
          steps.push({ page: children[i]!.page, from: children[i]!.key, to: children[i + 1]?.key ?? step.to });
        }
      } else {
        throw corrupt(step.page, `neither a branch nor a leaf (flags ${flags})`);
      }
    }
  }

  /** Reads a page together with its overflow pages. */
  async #read(id: number, seen: Uint8Array): Promise<Buffer> {
    const { pageCount } = this.#meta;
    if (id < 2 || id >= pageCount) throw corrupt(id, 'outside of the file');
    const first = await this.#pages.read(id, 1);
    const header = readHeader(first);
    if (header.id !== id) throw corrupt(id, `its header has page ID ${header.id}`);
    const pages = header.overflow + 1;
    if (id + pages > pageCount) throw corrupt(id, 'it extends beyond the end of the file');
    if (pages * this.#meta.pageBytes > rowBytesMax) throw corrupt(id, 'it exceeds the maximum row size');
    for (let page = id; page < id + pages; page++) {
      const bit = 1 << (page & 7);
      if ((seen[page >>> 3]! & bit) !== 0) throw corrupt(page, 'it is referenced twice');
      seen[page >>> 3]! |= bit;
    }
    return pages === 1 ? first : this.#pages.read(id, pages);
  }
}

async function newestMeta(file: DiskFile): Promise<Meta | undefined> {
  const first = readMeta(await file.read(0, pageBytes));
  const offsets = first === undefined ? secondMetaOffsets : [first.pageBytes];
  for (const at of offsets) {
    const second = readMeta(await file.read(at, pageBytes));
    if (second !== undefined && second.pageBytes === at) {
      return first !== undefined && first.transaction > second.transaction ? first : second;
    }
  }
  return first;
}

function leafElements(page: Buffer, id: number): Element[] {
  let rowsBytes = 0;
  return elementsOf(page, id, (at) => {
    const keyAt = at + page.readUInt32LE(at + 4);
    const valueAt = keyAt + page.readUInt32LE(at + 8);
    const end = valueAt + page.readUInt32LE(at + 12);
    if (end > page.length) throw corrupt(id, 'a row extends beyond the page');
    rowsBytes += end - keyAt;
    if (rowsBytes > page.length) throw corrupt(id, 'its rows overlap');
    return {
      key: page.toString('latin1', keyAt, valueAt),
      value: page.subarray(valueAt, end),
      isBucket: (page.readUInt32LE(at) & bucketFlag) !== 0,
    };
  });
}

function branchElements(page: Buffer, id: number): { key: Key; page: number }[] {
  let keysBytes = 0;
  const children = elementsOf(page, id, (at) => {
    const keyAt = at + page.readUInt32LE(at);
    const end = keyAt + page.readUInt32LE(at + 4);
    if (end > page.length) throw corrupt(id, 'a key extends beyond the page');
    keysBytes += end - keyAt;
    if (keysBytes > page.length) throw corrupt(id, 'its rows overlap');
    return { key: page.toString('latin1', keyAt, end), page: readUint64(page, at + 8) };
  });
  if (children.length === 0) throw corrupt(id, 'a branch without children');
  return children;
}

function elementsOf<T>(page: Buffer, id: number, read: (at: number) => T): T[] {
  const { count } = readHeader(page);
  if (headerBytes + count * elementBytes > page.length) throw corrupt(id, 'its row count exceeds its capacity');
  const elements: T[] = [];
  for (let i = 0; i < count; i++) elements.push(read(headerBytes + i * elementBytes));
  return elements;
}

/**
 * Checks key order and bounds. After deletions, a branch key may be below its child's first key.
 */
function assertAscending(elements: readonly { readonly key: Key }[], { page, from, to }: Step): void {
  let previous: Key | undefined;
  for (const { key } of elements) {
    if (previous === undefined ? key < from : key <= previous) throw corrupt(page, 'its keys are not in order');
    previous = key;
  }
  if (previous !== undefined && to !== undefined && previous >= to)
    throw corrupt(page, 'its keys are outside the range of its parent');
}

function corrupt(page: number, reason: string): BoltError {
  return new BoltError(`page ${page} is corrupt: ${reason}`);
}
