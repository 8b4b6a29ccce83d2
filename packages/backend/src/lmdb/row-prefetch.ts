/**
 * Brings rows into memory by the thread pool, for background work that reads them next. lmdb would
 * make the event loop wait for the disk, up to a second behind large commits, and with each page
 * the kernel would read hundreds of kilobytes around it.
 *
 * One read at a time: writes of the log wait behind them. Damage is left to whoever reads next.
 */
import { readByPool } from '@quorate/base/node';
import type { RowRun } from '../backend.ts';
import { type LmdbMeta, newestMetaOf } from './lmdb-meta.ts';
import {
  childAt,
  compareKey,
  headerBytes,
  isLarge,
  keyAt,
  lastUpTo,
  mustBeSound,
  nodeCount,
  nodePlace,
  numberAt,
  storedRowKey,
} from './lmdb-page.ts';
import { readerOf } from './read-at.ts';

/** Fills `target` from that position of the file. */
export type ReadLater = (target: Buffer, position: number) => Promise<unknown>;

/** What is read goes here, and is never looked at. */
const discarded = Buffer.allocUnsafeSlow(128 * 1024);

/** Of a file whose pages stay as they are meanwhile. Never rejects. */
export async function prefetchRows(
  descriptor: number,
  runs: readonly RowRun[],
  readLater: ReadLater = (target, position) => readByPool(descriptor, target, position),
): Promise<void> {
  try {
    const meta = newestMetaOf(readerOf(descriptor));
    if (meta?.main.root === undefined) return;
    const prefetch = new Prefetch(meta, readLater);
    for (const run of runs) await prefetch.run(run);
  } catch {
    // Who reads the rows meets the same, and says what it is.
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
        const node = nodePlace(leaf, i);
        if (compareKey(leaf, node, key) < 0) continue;
        const valueBytes = leaf.readUInt32LE(node);
        if (isLarge(leaf, node)) await this.#value(numberAt(leaf, keyAt(leaf, node).end), valueBytes);
        bytes += valueBytes;
        if (++rows >= rowsMax || bytes >= sizeBytes) return;
      }
      key = next;
    }
  }

  /** The leaf where `key` belongs, and the key with which the next one begins, if there is one. */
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
    mustBeSound(page, number, isLeaf);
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
    const node = nodePlace(branch, i);
    if (compareKey(branch, node, key) <= 0) continue;
    const { at, end } = keyAt(branch, node);
    return branch.subarray(at, end);
  }
  return undefined;
}
