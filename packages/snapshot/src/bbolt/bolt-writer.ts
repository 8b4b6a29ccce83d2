/**
 * Writes a bbolt file sequentially, using only a few pages of memory. The meta pages come first and
 * contain the file size, so writing takes two passes: {@link PagePacker} computes a
 * {@link BoltLayout} from the row lengths, and then the writer is given the rows themselves.
 */
import { invariant, type Key } from '@quorate/base';
import {
  bucketFlag,
  bucketHeaderBytes,
  elementBytes,
  headerBytes,
  PageFlag,
  pageBytes,
  writeHeader,
  writeMeta,
  writeUint64,
} from './format.ts';
import { type BoltLayout, headPages, type PageFiller, PagePacker } from './page-packer.ts';

/** Approximate size of each output buffer. */
const outputBytes = 128 * 1024;

export class BoltWriter {
  readonly #layout: BoltLayout;
  readonly #output = new Output();
  readonly #pages: PageBuilder;
  readonly #packer: PagePacker;

  /** `layout` is what {@link PagePacker.finish} returned for the same rows. */
  constructor(layout: BoltLayout) {
    this.#layout = layout;
    this.#pages = new PageBuilder(this.#output);
    this.#packer = new PagePacker(this.#pages);
    writeHead(this.#output, layout);
  }

  /** Size of the finished file. */
  get sizeBytes(): number {
    return this.#layout.pageCount * pageBytes;
  }

  /** Starts the next bucket. Names must be in ascending order. */
  beginBucket(name: Key): void {
    this.#packer.beginBucket(name);
  }

  /** Adds a row to the current bucket, copying `value`. Keys must be in ascending order. */
  add(key: Key, value: Uint8Array): void {
    this.#packer.add(key, value.length);
    this.#pages.addRow(key, value);
  }

  /** Completes the file. Throws FatalError if the rows did not match the layout. */
  finish(): void {
    const { rootPage, pageCount } = this.#packer.finish();
    const planned = this.#layout;
    const isAsPlanned = rootPage === planned.rootPage && pageCount === planned.pageCount;
    invariant(isAsPlanned, 'rows changed between layout and write', { pageCount, planned: planned.pageCount });
    this.#output.close();
  }

  /** Returns the output that was completed since the last call, in order. */
  take(): Buffer[] {
    return this.#output.take();
  }
}

/** Writes both meta pages and an empty freelist. */
function writeHead(output: Output, { rootPage, pageCount }: BoltLayout): void {
  const head = output.reserve(headPages * pageBytes);
  const freelistPage = headPages - 1;
  for (const id of [0, 1]) {
    const meta = { pageBytes, rootPage, freelistPage, pageCount, transaction: id };
    writeMeta(head.subarray(id * pageBytes), id, meta);
  }
  const freelist = head.subarray(freelistPage * pageBytes);
  writeHeader(freelist, { id: freelistPage, flags: PageFlag.freelist, count: 0, overflow: 0 });
}

/** Collects consecutive pages into output buffers. */
class Output {
  #full: Buffer[] = [];
  #open: Buffer = Buffer.alloc(0);
  #used = 0;

  /** Returns the next bytes of the file, zero-filled. */
  reserve(sizeBytes: number): Buffer {
    if (this.#used + sizeBytes > this.#open.length) {
      this.close();
      this.#open = Buffer.alloc(Math.max(outputBytes, sizeBytes));
    }
    const start = this.#used;
    this.#used += sizeBytes;
    return this.#open.subarray(start, this.#used);
  }

  close(): void {
    if (this.#used > 0) this.#full.push(this.#open.subarray(0, this.#used));
    this.#open = Buffer.alloc(0);
    this.#used = 0;
  }

  take(): Buffer[] {
    const full = this.#full;
    this.#full = [];
    return full;
  }
}

/** Buffers the contents of each open page until its position is known. */
class PageBuilder implements PageFiller {
  readonly #output: Output;
  readonly #levels: PageContent[] = [new PageContent()];
  readonly #bucketHeader = Buffer.alloc(bucketHeaderBytes);
  #leafElementFlags = 0;

  constructor(output: Output) {
    this.#output = output;
  }

  addRow(key: Key, value: Uint8Array): void {
    this.#levels[0]!.add(key, value, value.length);
  }

  addChild(level: number, key: Key, page: number): void {
    this.#levels[level] ??= new PageContent();
    this.#levels[level].add(key, noValue, page);
  }

  beginRoot(): void {
    this.#leafElementFlags = bucketFlag;
  }

  addBucket(name: Key, page: number): void {
    writeUint64(this.#bucketHeader, page, 0);
    this.addRow(name, this.#bucketHeader);
  }

  close(level: number, id: number, pages: number): void {
    const content = this.#levels[level]!;
    const target = this.#output.reserve(pages * pageBytes);
    const flags = level === 0 ? PageFlag.leaf : PageFlag.branch;
    writeHeader(target, { id, flags, count: content.count, overflow: pages - 1 });
    if (level === 0) content.writeLeaf(target, this.#leafElementFlags);
    else content.writeBranch(target);
  }
}

const noValue = Buffer.alloc(0);

/** The keys and values of one page. Each key has a number: its value length or child page ID. */
class PageContent {
  #data: Buffer = Buffer.allocUnsafe(pageBytes);
  #used = 0;
  readonly #keyLengths: number[] = [];
  readonly #numbers: number[] = [];

  get count(): number {
    return this.#keyLengths.length;
  }

  add(key: Key, value: Uint8Array, number: number): void {
    const end = this.#used + key.length + value.length;
    if (end > this.#data.length) {
      const larger = Buffer.allocUnsafe(Math.max(end, 2 * this.#data.length));
      this.#data.copy(larger, 0, 0, this.#used);
      this.#data = larger;
    }
    this.#data.write(key, this.#used, 'latin1');
    this.#data.set(value, this.#used + key.length);
    this.#used = end;
    this.#keyLengths.push(key.length);
    this.#numbers.push(number);
  }

  writeLeaf(page: Buffer, elementFlags: number): void {
    this.#write(page, (at, position, keyLength, valueLength) => {
      page.writeUInt32LE(elementFlags, at);
      page.writeUInt32LE(position, at + 4);
      page.writeUInt32LE(keyLength, at + 8);
      page.writeUInt32LE(valueLength, at + 12);
      return keyLength + valueLength;
    });
  }

  writeBranch(page: Buffer): void {
    this.#write(page, (at, position, keyLength, child) => {
      page.writeUInt32LE(position, at);
      page.writeUInt32LE(keyLength, at + 4);
      writeUint64(page, child, at + 8);
      return keyLength;
    });
  }

  /**
   * Writes the elements and their data after the page header, and resets. Key positions are
   * relative to their element. `writeElement` returns the data length of its element.
   */
  #write(
    page: Buffer,
    writeElement: (at: number, position: number, keyLength: number, number: number) => number,
  ): void {
    const dataAt = headerBytes + this.count * elementBytes;
    let keyAt = dataAt;
    for (let i = 0; i < this.count; i++) {
      const at = headerBytes + i * elementBytes;
      keyAt += writeElement(at, keyAt - at, this.#keyLengths[i]!, this.#numbers[i]!);
    }
    this.#data.copy(page, dataAt, 0, this.#used);
    this.#used = 0;
    this.#keyLengths.length = 0;
    this.#numbers.length = 0;
    // Release the memory after a very large value.
    if (this.#data.length > outputBytes) this.#data = Buffer.allocUnsafe(pageBytes);
  }
}
