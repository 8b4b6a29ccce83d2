/**
 * Tunes V8's garbage collection for a process that only runs a member, or `kvctl load`.
 *
 * - By default, V8 runs many full collections per second under load. Log entries and staged rows
 *   live just long enough to reach the old generation, and every 64 MB of off-heap value buffers
 *   triggers one too. That costs 20% of a follower's CPU time and 50% of a 16 KB read. A small heap
 *   is therefore allowed to grow further. A large heap keeps V8's defaults.
 * - The young generation of Node.js 24 grows to 128 MB under any sustained load. That matters only
 *   near full load, so it is capped unless the process allocates quickly.
 * - Under a light load, V8 lets garbage accumulate for over a minute, and glibc keeps the memory
 *   of its buffers afterward. On Node.js 24, an incremental collection therefore starts earlier.
 * - V8 does not know that buffers count toward a container's limit, and may keep the garbage of a
 *   finished load indefinitely. Both cases trigger a collection.
 *
 * V8 may change the meaning of a flag in any release, so untested versions keep their defaults.
 */
import { performance } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { memoryLimitBytes } from '@quorate/base/node';

export interface HeapSample {
  /** Size of all objects, including garbage. */
  readonly usedBytes: number;
  /** Size of all buffers, including garbage. */
  readonly externalBytes: number;
  /** Memory that V8 has allocated for objects. */
  readonly committedBytes: number;
  /** Capacity of one of the young generation's two semi-spaces. */
  readonly semiSpaceBytes: number;
  /** Size of the objects in the young generation, which drops when it is collected. */
  readonly youngBytes: number;
  /** A counter that increases after a full collection. */
  readonly fullCollections: number;
  /** Whether the event loop was mostly idle since the previous sample. */
  readonly isIdle: boolean;
}

/** Access to the V8 heap. Tests can override it. */
export interface Heap {
  sample(): HeapSample;
  /** Sets V8 flags, which take effect after the next collection. */
  setFlags(flags: readonly string[]): void;
  /** Runs a full collection. With `shrink`, V8 also returns its unused pages to the system. */
  collect(shrink: boolean): void;
}

/**
 * The V8 flags for a small and a large heap, for a young generation below and at its cap, and for a
 * full collection that starts early or at V8's own limit.
 */
export type HeapFlags = Readonly<
  Record<'small' | 'large' | 'growing' | 'capped' | 'early' | 'atLimit', readonly string[]>
>;

const mebibyte = 1024 * 1024;
const smallHeapBytes = 256 * mebibyte;
/** Semi-spaces double in size, so they stop at 8 MiB. */
const semiSpaceCappedBytes = 6 * mebibyte;
/** The cap is lifted above this average allocation per check, which is 30 MiB/s. */
export const busyBytesPerCheck: number = 1.5 * mebibyte;
/** The average covers about this many checks, so that a burst of background work does not count. */
export const averagedChecks = 40;
/** A forced collection blocks the event loop, so larger heaps are left to V8's incremental one. */
const forcedHeapBytesMax = 96 * mebibyte;
/** A full collection starts early after this much growth, but at most once in ten seconds. */
const earlyGrowthBytes = 8 * mebibyte;
export const earlyIntervalChecks = 200;
/** The fraction of a container's limit that garbage may use. */
const garbageShare = 1 / 16;
/** Memory is returned after this many idle checks in a row, if it grew by `releaseBytesMin`. */
export const idleChecks = 100;
const releaseBytesMin = 16 * mebibyte;
/** Large values can produce 10 MB of garbage in this time. */
const checkMs = 50;
const idleUtilizationMax = 0.1;

const defaultFlags: HeapFlags = { small: [], large: [], growing: [], capped: [], early: [], atLimit: [] };
const flagsBeforeV13: HeapFlags = {
  ...defaultFlags,
  small: ['--heap-growing-percent=400'],
  large: ['--heap-growing-percent=0'],
};
/** V8 13 can count external memory toward the heap limit, so less headroom achieves the same collection rate. */
const flagsSinceV13: HeapFlags = {
  ...defaultFlags,
  small: ['--external-memory-accounted-in-global-limit', '--heap-growing-percent=100'],
  large: ['--no-external-memory-accounted-in-global-limit', '--heap-growing-percent=0'],
  // V8 reads --max-semi-space-size only at startup.
  growing: ['--semi-space-growth-factor=2'],
  capped: ['--semi-space-growth-factor=1'],
};
/** Marking starts at this percentage of the heap's headroom. With V8 14.6, that barely affects a member. */
const flagsOfV13: HeapFlags = {
  ...flagsSinceV13,
  early: ['--incremental-marking-soft-trigger=1'],
  atLimit: ['--incremental-marking-soft-trigger=0'],
};
/** The tested V8 releases: those of Node.js 20, 22, 24 and 26. */
const testedFlags: ReadonlyMap<string, HeapFlags> = new Map([
  ['11.3', flagsBeforeV13],
  ['12.4', flagsBeforeV13],
  ['13.6', flagsOfV13],
  ['14.6', flagsSinceV13],
]);

/** Returns the flags for a V8 version, or none if it is untested. */
export function heapFlags(v8Version: string): HeapFlags {
  return testedFlags.get(v8Version.split('.', 2).join('.')) ?? defaultFlags;
}

export class GcTuner {
  readonly #heap: Heap;
  readonly #flags: HeapFlags;
  readonly #garbageBytesMax: number;
  #oldFlags: readonly string[] | undefined;
  #youngFlags: readonly string[];
  #markingFlags: readonly string[];
  /** The period since the last full collection, and its lowest size of old objects and buffers. */
  #cycle = { fullCollections: 0, checks: 0, lowestBytes: Number.POSITIVE_INFINITY };
  /** The lowest size of objects and buffers since the last forced collection. */
  #liveBytes = Number.POSITIVE_INFINITY;
  /** The lowest allocated size since memory was last returned. */
  #restingBytes = Number.POSITIVE_INFINITY;
  #idleCount = 0;
  #youngBytes = 0;
  /** Moving average of the bytes allocated between two checks. */
  #bytesPerCheck = 0;

  constructor(heap: Heap, flags: HeapFlags, limitBytes: number = Number.POSITIVE_INFINITY) {
    this.#heap = heap;
    this.#flags = flags;
    this.#youngFlags = flags.growing;
    this.#markingFlags = flags.atLimit;
    this.#garbageBytesMax = limitBytes * garbageShare;
  }

  check(): void {
    const sample = this.#heap.sample();
    this.#measureAllocation(sample);
    this.#applyFlags(sample);
    this.#collectEarly(sample);
    if (sample.usedBytes > forcedHeapBytesMax) return;
    this.#limitGarbage(sample);
    this.#releaseWhenIdle(sample);
  }

  get #isBusy(): boolean {
    return this.#bytesPerCheck > busyBytesPerCheck;
  }

  /** Underestimates the allocation if there were several young collections since the last check. */
  #measureAllocation({ youngBytes, semiSpaceBytes }: HeapSample): void {
    const wasCollected = youngBytes < this.#youngBytes;
    const bytes = youngBytes + (wasCollected ? Math.max(0, semiSpaceBytes - this.#youngBytes) : -this.#youngBytes);
    this.#bytesPerCheck += (bytes - this.#bytesPerCheck) / averagedChecks;
    this.#youngBytes = youngBytes;
  }

  #applyFlags({ usedBytes, semiSpaceBytes }: HeapSample): void {
    const { small, large, growing, capped } = this.#flags;
    const oldFlags = usedBytes < smallHeapBytes ? small : large;
    // After doubling, its garbage must stay well below the size that forces a full collection.
    const isAffordable = 4 * semiSpaceBytes <= this.#garbageBytesMax;
    const youngFlags = semiSpaceBytes < semiSpaceCappedBytes || (this.#isBusy && isAffordable) ? growing : capped;
    if (oldFlags !== this.#oldFlags) this.#heap.setFlags(oldFlags);
    if (youngFlags !== this.#youngFlags) this.#heap.setFlags(youngFlags);
    this.#oldFlags = oldFlags;
    this.#youngFlags = youngFlags;
  }

  /** Leaves the schedule to V8 if the process is busy or its heap is expensive to mark. */
  #collectEarly({ usedBytes, youngBytes, externalBytes, fullCollections }: HeapSample): void {
    const bytes = usedBytes - youngBytes + externalBytes;
    if (fullCollections !== this.#cycle.fullCollections)
      this.#cycle = { fullCollections, checks: 0, lowestBytes: bytes };
    const cycle = this.#cycle;
    cycle.lowestBytes = Math.min(cycle.lowestBytes, bytes);
    const isDue = ++cycle.checks >= earlyIntervalChecks && bytes - cycle.lowestBytes > earlyGrowthBytes;
    const isCheap = !this.#isBusy && usedBytes - youngBytes <= forcedHeapBytesMax;
    const flags = isDue && isCheap ? this.#flags.early : this.#flags.atLimit;
    if (flags !== this.#markingFlags) this.#heap.setFlags(flags);
    this.#markingFlags = flags;
  }

  #limitGarbage({ usedBytes, externalBytes }: HeapSample): void {
    const bytes = usedBytes + externalBytes;
    this.#liveBytes = Math.min(this.#liveBytes, bytes);
    if (bytes - this.#liveBytes <= this.#garbageBytesMax) return;
    this.#heap.collect(false);
    const after = this.#heap.sample();
    this.#liveBytes = after.usedBytes + after.externalBytes;
  }

  #releaseWhenIdle({ committedBytes, externalBytes, isIdle }: HeapSample): void {
    const bytes = committedBytes + externalBytes;
    this.#restingBytes = Math.min(this.#restingBytes, bytes);
    this.#idleCount = isIdle ? this.#idleCount + 1 : 0;
    // Only once per idle period, so that a light steady load is not paused repeatedly.
    if (this.#idleCount !== idleChecks || bytes - this.#restingBytes < releaseBytesMin) return;
    this.#heap.collect(true);
    this.#restingBytes = Number.POSITIVE_INFINITY;
  }
}

/**
 * Tunes garbage collection for the rest of the process's life, without keeping it alive. The
 * settings are process-wide, so libraries must not call this.
 */
export function tuneGarbageCollection(): void {
  const flags = heapFlags(process.versions.v8);
  const options = `${process.env['NODE_OPTIONS'] ?? ''} ${process.execArgv.join(' ')}`;
  // An explicit size takes precedence over the cap.
  const uncapped = /--max[-_]semi[-_]space[-_]size/.test(options) ? { capped: flags.growing } : {};
  const tuner = new GcTuner(nodeHeap(), { ...flags, ...uncapped }, memoryLimitBytes());
  tuner.check();
  setInterval(() => tuner.check(), checkMs).unref();
}

/** Returns the heap of this process. */
export function nodeHeap(): Heap {
  let before = performance.eventLoopUtilization();
  let gc: ((options?: object) => void) | undefined;
  const fullCollections = new FullCollections();
  return {
    sample: () => {
      const now = performance.eventLoopUtilization();
      const isIdle = performance.eventLoopUtilization(now, before).utilization < idleUtilizationMax;
      before = now;
      const heap = getHeapStatistics();
      const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
      return {
        usedBytes: heap.used_heap_size,
        externalBytes: heap.external_memory,
        committedBytes: heap.total_heap_size,
        semiSpaceBytes: young === undefined ? 0 : young.space_used_size + young.space_available_size,
        youngBytes: young?.space_used_size ?? 0,
        fullCollections: fullCollections.count,
        isIdle,
      };
    },
    setFlags: (flags) => flags.forEach(setFlagsFromString),
    collect: (shrink) => {
      if (gc === undefined) {
        // The flag only affects contexts that are created afterward.
        setFlagsFromString('--expose-gc');
        gc = runInNewContext('gc') as (options?: object) => void;
      }
      // Before V8 12, any argument selects a minor collection.
      if (shrink && Number.parseInt(process.versions.v8, 10) >= 12) gc({ type: 'major', flavor: 'last-resort' });
      else gc();
    },
  };
}

/** Counts full collections, which alone finalize objects. An observer would also run for young ones. */
class FullCollections {
  count = 0;
  readonly #registry: FinalizationRegistry<void> = new FinalizationRegistry(() => {
    this.count++;
    this.#registry.register({});
  });

  constructor() {
    this.#registry.register({});
  }
}
