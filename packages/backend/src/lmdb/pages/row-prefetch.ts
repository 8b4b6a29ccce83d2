/**
 * Loads rows into the page cache on another thread, ahead of background work that reads them.
 * A page fault in lmdb would block the event loop, for up to a second behind large commits, and
 * make the kernel read hundreds of kilobytes around it.
 *
 * Only one read is in flight at a time, because WAL writes share the threads. Corruption is left for
 * the actual reader to report.
 */
import { readAsync } from '@quorate/base/node';
import type { RowRun } from '../../backend.ts';
import { type LmdbMeta, newestMetaOf } from './meta.ts';
import {
  assertValidPage,
  childAt,
  compareKey,
  headerBytes,
  isLarge,
  keyAt,
  lastUpTo,
  nodeCount,
  nodeOffset,
  numberAt,
  storedRowKey,
} from './page.ts';
import type { ReadCall } from './page-reader.ts';
import { readerOf } from './read-at.ts';

/** Asynchronously fills `target` from the given file offset. */
type ReadLater = (target: Buffer, position: number) => Promise<unknown>;

/** Scratch buffer for reads whose data is not needed. */
const discarded = Buffer.allocUnsafeSlow(128 * 1024);

/** Prefetches runs of rows from a file that stays pinned during the call. Never rejects. */
export async function prefetchRows(
  descriptor: number,
  runs: readonly RowRun[],
  read: ReadCall = readAsync,
): Promise<void> {
  try {
    const meta = newestMetaOf(readerOf(descriptor));
    if (meta?.main.root === undefined) return;
    const prefetch = new Prefetch(meta, (target, position) => read(descriptor, target, position));
    for (const run of runs) await prefetch.run(run);
  } catch {
    // The actual reader will hit the same error and report it.
  }
}

class Prefetch {
  readonly #meta: LmdbMeta;
  readonly #read: ReadLater;
  readonly #pages = new Map<number, Buffer>();

  constructor(meta: LmdbMeta, readLater: ReadLater) {
    this.#meta = meta;
    this.#read = readLater;
  }

  async run({ from, rowsMax, sizeBytes }: RowRun): Promise<void> {
    let [rows, bytes] = [0, 0];
    for (let key: Buffer | undefined = storedRowKey(from); key !== undefined; ) {
      const { leaf, next } = await this.#leafOf(key);
      for (let i = 0; i < nodeCount(leaf); i++) {
        const node = nodeOffset(leaf, i);
        if (compareKey(leaf, node, key) < 0) continue;
        const valueBytes = leaf.readUInt32LE(node);
        if (isLarge(leaf, node)) await this.#value(numberAt(leaf, keyAt(leaf, node).end), valueBytes);
        bytes += valueBytes;
        if (++rows >= rowsMax || bytes >= sizeBytes) return;
      }
      key = next;
    }
  }

  /** Returns the leaf that `key` belongs in, and the first key of the next leaf, if any. */
  async #leafOf(key: Buffer): Promise<{ readonly leaf: Buffer; readonly next: Buffer | undefined }> {
    let number = this.#meta.main.root!;
    let next: Buffer | undefined;
    for (let depth = this.#meta.main.depth; depth > 1; depth--) {
      const branch = await this.#page(number, false);
      number = childAt(branch, lastUpTo(branch, key));
      next = firstKeyAbove(branch, key) ?? next;
    }
    return { leaf: await this.#page(number, true), next };
  }

  async #page(number: number, isLeaf: boolean): Promise<Buffer> {
    const known = this.#pages.get(number);
    if (known !== undefined) return known;
    const page = Buffer.alloc(this.#meta.pageSize);
    await this.#read(page, number * page.length);
    assertValidPage(page, number, isLeaf);
    this.#pages.set(number, page);
    return page;
  }

  async #value(firstPage: number, valueBytes: number): Promise<void> {
    const position = firstPage * this.#meta.pageSize;
    const length = headerBytes + valueBytes;
    for (let at = 0; at < length; at += discarded.length) {
      await this.#read(discarded.subarray(0, length - at), position + at);
    }
  }
}

function firstKeyAbove(branch: Buffer, key: Buffer): Buffer | undefined {
  for (let i = 1; i < nodeCount(branch); i++) {
    const node = nodeOffset(branch, i);
    if (compareKey(branch, node, key) <= 0) continue;
    const { at, end } = keyAt(branch, node);
    return branch.subarray(at, end);
  }
  return undefined;
}
