/**
 * Counts the keys in ranges at old revisions and caches expensive counts. Every range response
 * includes the total count, and a paginating client requests ever shorter ranges at one revision.
 * Keys changed since that revision must be scanned, so recounting the remainder for each page would
 * be quadratic. Instead, each page subtracts the keys between it and a cached range.
 *
 * History is immutable, so a cached count is valid until its revision is compacted.
 */
import type { Key, Steps } from '@quorate/base';
import type { IndexRange, TreeIndex } from './index/tree-index.ts';

/** Maximum number of cached counts, and so of clients that can paginate efficiently at one time. */
const countsMax = 512;
/** Maximum total key size in the cache. The newest count is always kept. */
const keyBytesMax = 4 * 1024 * 1024;

interface CountedRange extends IndexRange {
  readonly keys: number;
}

export class RangeCounts {
  readonly #index: TreeIndex;
  /** Cached counts, oldest first. */
  readonly #counted: CountedRange[] = [];
  #keyBytes = 0;

  constructor(index: TreeIndex) {
    this.#index = index;
  }

  /**
   * Counts the live keys in a range. Each step scans about `looksMax` keys, and the first up to
   * twice as many.
   */
  *count(range: IndexRange, looksMax: number): Steps<number> {
    const first = this.#index.count(range, looksMax);
    if (first.next === undefined) return first.keys;
    const longer = this.#shortestAround(range);
    const keys =
      longer === undefined
        ? first.keys + (yield* this.#look({ ...range, from: first.next }, looksMax))
        : longer.keys - (yield* this.#look(differenceOf(longer, range), looksMax));
    this.#remember({ ...range, keys });
    return keys;
  }

  *#look(range: IndexRange, looksMax: number): Steps<number> {
    let { keys, next } = this.#index.count(range, looksMax);
    while (next !== undefined) {
      yield;
      const step = this.#index.count({ ...range, from: next }, looksMax);
      keys += step.keys;
      next = step.next;
    }
    return keys;
  }

  /** Returns the shortest cached range that contains `range` and shares its start or end. */
  #shortestAround(range: IndexRange): CountedRange | undefined {
    let shortest: CountedRange | undefined;
    for (const counted of this.#counted) {
      if (counted.at !== range.at || !holds(counted, range)) continue;
      if (counted.from !== range.from && counted.to !== range.to) continue;
      if (shortest === undefined || holds(shortest, counted)) shortest = counted;
    }
    return shortest;
  }

  #remember(counted: CountedRange): void {
    this.#counted.push(counted);
    this.#keyBytes += keyBytesOf(counted);
    while (this.#counted.length > countsMax || (this.#keyBytes > keyBytesMax && this.#counted.length > 1)) {
      this.#keyBytes -= keyBytesOf(this.#counted.shift()!);
    }
  }
}

function holds(outer: IndexRange, inner: IndexRange): boolean {
  return outer.from <= inner.from && isEndAtOrAfter(outer.to, inner.to);
}

function isEndAtOrAfter(end: Key | undefined, other: Key | undefined): boolean {
  return end === undefined || (other !== undefined && end >= other);
}

/** Returns the part of `longer` outside `range`. They must share their start or end. */
function differenceOf(longer: IndexRange, range: IndexRange): IndexRange {
  return longer.to === range.to ? { ...range, from: longer.from, to: range.from } : { ...longer, from: range.to! };
}

function keyBytesOf({ from, to }: IndexRange): number {
  return from.length + (to?.length ?? 0);
}
