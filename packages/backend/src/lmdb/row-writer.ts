/**
 * Puts the rows of the key bucket so that they fill their pages.
 *
 * When the last page of the tree is full, a plain put moves that page's last row to a new page, so
 * every page stays one row short: half empty with rows of 1.5 KB. MDB_APPEND leaves the page full.
 * However, lmdb skips such a put unless its key is the largest in the tree, and commits the rest of
 * the batch. An append is therefore only a hint for the layout, and the plain put always follows.
 */
import type { Key } from '@quorate/base';

/** lmdb's put, which enqueues a row in the current batch. */
export interface PutTarget {
  put(key: Key, value: Buffer, options?: { readonly append: true }): Promise<boolean>;
}

const append = { append: true } as const;
/** Smaller rows waste too little space to justify a second put and its promise. */
export const largeRowPageFraction = 0.1;

export class RowWriter {
  readonly #target: PutTarget;
  readonly #largeBytesMin: number;
  /** Larger values get their own pages, and leave only a reference in the tree. */
  readonly #inlineBytesMax: number;
  #wasLarge = false;

  constructor(target: PutTarget, pageBytes: number) {
    this.#target = target;
    this.#largeBytesMin = largeRowPageFraction * pageBytes;
    this.#inlineBytesMax = pageBytes / 2;
  }

  /** Enqueues a row. `value` may be a span of `sizeBytes` in a larger buffer. */
  put(key: Key, value: Buffer, sizeBytes: number): void {
    const isInline = sizeBytes <= this.#inlineBytesMax;
    const isLarge = isInline && sizeBytes >= this.#largeBytesMin;
    // The split that a small row causes would move the large row before it.
    if (isLarge || (isInline && this.#wasLarge)) this.#target.put(key, value, append).catch(ignoreFailure);
    void this.#target.put(key, value);
    this.#wasLarge = isLarge;
  }
}

/** A failed commit rejects the promise of each append, in addition to that of the batch. */
function ignoreFailure(): void {}
