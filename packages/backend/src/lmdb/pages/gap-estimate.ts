/**
 * Estimates how many bytes in use a defragmentation would free, by packing the rows of a sample of
 * leaves as a copy would. Large values have their own pages, which a copy cannot shrink.
 */
import { type Clock, nextTurn } from '@quorate/base';
import { buckets } from '../../buckets.ts';
import { largeRowPageFraction } from '../row-writer.ts';
import { newestMetaOf } from './meta.ts';
import { childAt, headerBytes, nodeBytes, nodeCount, nodeOffset, nodeSize, wordAt } from './page.ts';
import type { ReadAt } from './read-at.ts';
import { type PageSource, pageAt } from './row-sizes.ts';

/** The sample consists of runs of adjacent leaves, because a copy merges neighbors. */
const sampleRuns = 128;
const runLeaves = 8;
/** Size of a node's entry in the offset table of its page. */
const slotBytes = 2;
/** Maximum time to read before yielding to the event loop. */
const sliceMs = 2;

interface Sample {
  readonly leaf: Buffer;
  /** The number of leaves that it represents. */
  readonly weight: number;
}

/** Reads the sample in slices. A read transaction must pin the pages. Rejects if one is corrupt. */
export async function estimateGapBytes(read: ReadAt, clock: Clock): Promise<number> {
  const meta = newestMetaOf(read);
  if (meta?.main.root === undefined || meta.main.depth < 2) return 0;
  const { pageSize } = meta;
  const { root, depth, leaves } = meta.main;
  const copy = new PagePacker(pageSize);
  let [before, after] = [0, 0];
  let untilMs = clock.nowMs() + sliceMs;
  for (const { leaf, weight } of sampleBelow({ read, pageSize }, root, depth, sampleRuns, 1)) {
    before += weight;
    after += weight * copy.add(leaf);
    if (clock.nowMs() < untilMs) continue;
    await nextTurn(clock);
    untilMs = clock.nowMs() + sliceMs;
  }
  return Math.max(Math.floor(leaves * (1 - after / before)), 0) * pageSize;
}

/** Spreads `runs` evenly over the subtree of a branch. Leaves are at `level` 1. */
function* sampleBelow(
  file: PageSource,
  number: number,
  level: number,
  runs: number,
  weight: number,
): Generator<Sample> {
  const branch = pageAt(file, number, level);
  const count = nodeCount(branch);
  const strata = Math.min(Math.round(runs), count);
  for (let stratum = 0; stratum < strata; stratum++) {
    const start = Math.floor((stratum * count) / strata);
    const width = Math.floor(((stratum + 1) * count) / strata) - start;
    const taken = level === 2 ? Math.min(runLeaves, width) : 1;
    const first = start + Math.floor((width - taken) / 2);
    const childWeight = (weight * width) / taken;
    for (let i = first; i < first + taken; i++) {
      const child = childAt(branch, nodeOffset(branch, i));
      if (level === 2) yield { leaf: pageAt(file, child, 1), weight: childWeight };
      else yield* sampleBelow(file, child, level - 1, Math.max(runs / strata, 1), childWeight);
    }
  }
}

/** Counts the pages that rows take when they are put in key order. `RowWriter` explains how pages split. */
class PagePacker {
  readonly #capacityBytes: number;
  readonly #largeBytesMin: number;
  #freeBytes = 0;
  #lastRowBytes = 0;
  #wasLarge = false;

  constructor(pageSize: number) {
    this.#capacityBytes = pageSize - headerBytes;
    this.#largeBytesMin = largeRowPageFraction * pageSize;
  }

  /** Adds the rows of a leaf, and returns the number of new pages that they need. */
  add(leaf: Buffer): number {
    let pages = 0;
    for (let i = 0; i < nodeCount(leaf); i++) {
      const node = nodeOffset(leaf, i);
      const size = nodeSize(leaf, node, true);
      const rowBytes = size + (size % 2) + slotBytes;
      const inlineBytes = size - nodeBytes - wordAt(leaf, node + 6);
      const isLarge = leaf[node + nodeBytes] === buckets.key.id && inlineBytes >= this.#largeBytesMin;
      if (rowBytes > this.#freeBytes) {
        pages++;
        this.#freeBytes = this.#capacityBytes - (isLarge || this.#wasLarge ? 0 : this.#lastRowBytes);
      }
      this.#freeBytes -= rowBytes;
      this.#lastRowBytes = rowBytes;
      this.#wasLarge = isLarge;
    }
    return pages;
  }
}
