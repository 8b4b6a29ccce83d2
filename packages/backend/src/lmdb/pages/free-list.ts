/**
 * Verifies the free lists in an lmdb data file. lmdb overwrites free pages next, so a list that
 * includes a live page would spread the corruption.
 *
 * Each list is a row in the free page tree, made of 8-byte integers: a count, followed by that many
 * entries. A positive entry is a page number. A negative entry is the length of a run that starts
 * at the page in the next entry. Zero is an empty slot, and the rest of the row is spare capacity.
 */

/** Tracks which pages have been seen, either in use or in a free list. */
export class PageUse {
  readonly #taken: Uint8Array;
  /** The highest page number in use. */
  highest = 0;

  /** Tracks the pages [0, end). */
  constructor(end: number) {
    this.#taken = new Uint8Array(end);
  }

  get end(): number {
    return this.#taken.length;
  }

  /** Marks a page as seen. Returns false if it was seen before. */
  take(page: number): boolean {
    const isFirst = this.#taken[page] === 0;
    this.#taken[page] = 1;
    return isFirst;
  }

  /** Like {@link take}, for a page that is in use. */
  use(page: number): boolean {
    this.highest = Math.max(this.highest, page);
    return this.take(page);
  }
}

/** Marks the pages in a free list as seen. Returns the reason if the list is invalid. */
export function takeFreePages(list: Buffer, pages: PageUse): string | undefined {
  const count = list.length < 8 ? 0n : list.readBigInt64LE(0);
  if (count < 0n || count > BigInt(Math.floor(list.length / 8) - 1)) return 'a free list is longer than its row';
  for (let i = 1; i <= Number(count); i++) {
    const number = list.readBigInt64LE(8 * i);
    if (number === 0n) continue;
    const isRun = number < 0n;
    if (isRun && ++i > Number(count)) return 'a free list ends in the middle of a run';
    const first = isRun ? list.readBigInt64LE(8 * i) : number;
    const end = first + (isRun ? -number : 1n);
    if (first < 2n || end > BigInt(pages.end)) return `lists page ${first} as free, but it is out of range`;
    for (let page = Number(first); page < Number(end); page++) {
      if (!pages.take(page)) return `lists page ${page} as free, but it is in use elsewhere`;
    }
  }
  return undefined;
}
