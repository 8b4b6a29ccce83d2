/**
 * Loads the pages of a row just before lmdb looks it up, because a page fault would make the kernel
 * read about 128 KiB around each of them. That costs a few system calls, so it is done only after
 * a major page fault. See docs/internals/slow-disks.md for the invariants.
 */
import { type Key, microtask } from '@quorate/base';
import { processMajorFaults } from '@quorate/base/node';
import { storedRowKey } from './page.ts';
import type { ReadAt } from './read-at.ts';
import { RowFinder } from './row-finder.ts';

/** Number of gets between checks for major page faults. A check takes about as long as two cached gets. */
const getsPerCheck = 64;
/** Number of gets that are prefetched after the store opens, and after a major page fault that follows another. */
export const prefetchedGets = 10_000;
/** Number of gets that are prefetched after an isolated fault, which is usually not the store's. */
export const getsAfterIsolatedFault = 256;
/** Further gets in one synchronous run, or of consecutive revisions, gain from the kernel's read-ahead. */
export const burstGetsMax = 16;
/** The position of the last byte of the big-endian main revision in a row's key. */
const mainRevisionEnd = 7;
/** Enough for the top of the tree and the latest leaf. */
const cachedPages = 32;
/** Scratch buffer for values. For a larger value, the kernel's read-ahead is useful. */
const discarded = Buffer.allocUnsafeSlow(256 * 1024);

export class GetPrefetcher {
  readonly #finder: RowFinder;
  readonly #countFaults: () => number;
  #faults: number;
  #getCount = 0;
  /** Gets are prefetched until {@link #getCount} reaches this. */
  #untilCount = prefetchedGets;
  #burstGets = 0;
  #isOutdated = true;
  #previousKey: Key = '';
  #consecutiveGets = 0;

  constructor(read: ReadAt, countFaults: () => number = processMajorFaults) {
    this.#finder = new RowFinder(read, cachedPages);
    this.#countFaults = countFaults;
    this.#faults = countFaults();
  }

  /** Must be called after each commit. */
  committed(): void {
    this.#isOutdated = true;
  }

  /** Must be called before each get from the key bucket. Never throws. */
  beforeGet(key: Key): void {
    const unassistedGets = ++this.#getCount - this.#untilCount;
    // Prefetching hides the faults, so a store that is still cold shows only in the first gets without it.
    const isOnTrial = unassistedGets > 0 && unassistedGets <= getsPerCheck;
    if (isOnTrial || this.#getCount % getsPerCheck === 0) this.#checkFaults();
    if (this.#getCount > this.#untilCount) return;
    if (this.#burstGets++ === 0) microtask(this.#endBurst);
    this.#consecutiveGets = isNextRow(key, this.#previousKey) ? this.#consecutiveGets + 1 : 1;
    this.#previousKey = key;
    if (Math.max(this.#burstGets, this.#consecutiveGets) <= burstGetsMax) this.#prefetch(key);
  }

  /** Returns true if a batch of gets needs no prefetching, and so no {@link beforeGet}. */
  skips(getCount: number): boolean {
    const before = this.#getCount;
    if (before < this.#untilCount + getsPerCheck) return false;
    this.#getCount += Math.min(getCount, burstGetsMax);
    if (this.#getCount % getsPerCheck < before % getsPerCheck) this.#checkFaults();
    return this.#getCount > this.#untilCount;
  }

  readonly #endBurst = (): void => {
    this.#burstGets = 0;
  };

  #checkFaults(): void {
    const faults = this.#countFaults();
    if (faults === this.#faults) return;
    this.#faults = faults;
    const isIsolated = this.#getCount - this.#untilCount > prefetchedGets;
    this.#untilCount = this.#getCount + (isIsolated ? getsAfterIsolatedFault : prefetchedGets);
  }

  #prefetch(key: Key): void {
    const finder = this.#finder;
    try {
      if (this.#isOutdated) finder.refresh();
      this.#isOutdated = false;
      if (finder.find(storedRowKey(key)) && finder.sizeBytes <= discarded.length) finder.copyTo(discarded, 0);
    } catch {
      // A concurrent commit can tear the meta page, so errors are left for the actual read to report.
    }
  }
}

/** Returns whether `key` is later than `previous`, in the same or the next main revision. */
function isNextRow(key: Key, previous: Key): boolean {
  const mainOf = (row: Key): number => row.charCodeAt(mainRevisionEnd - 1) * 256 + row.charCodeAt(mainRevisionEnd);
  return key > previous && ((mainOf(key) - mainOf(previous)) & 0xffff) <= 1;
}
