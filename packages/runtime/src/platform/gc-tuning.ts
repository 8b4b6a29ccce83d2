/**
 * Tunes how much garbage V8 accumulates before a full collection. By default, it runs many per
 * second under load. Log entries and staged rows live just long enough to reach the old generation,
 * and every 64 MB of off-heap value buffers triggers one too. That costs 20% of a follower's CPU
 * time and 50% of a 16 KB read. A small heap is therefore allowed to grow by about 100 MB. A large
 * heap, with millions of keys, keeps V8's defaults because memory matters more there.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

/** Access to heap statistics and V8 flags. Tests can override it. */
export interface Heap {
  usedBytes(): number;
  /** Sets V8 flags, which take effect after the next collection. */
  setFlags(flags: readonly string[]): void;
}

const nodeHeap: Heap = {
  usedBytes: () => getHeapStatistics().used_heap_size,
  setFlags: (flags) => flags.forEach(setFlagsFromString),
};

const smallHeapBytes = 256 * 1024 * 1024;
/** The heap can grow by 500,000 keys in ten seconds, so check often. */
const checkMs = 1_000;

/** The V8 flags for a small heap and for a large one. */
export interface HeapFlags {
  readonly small: readonly string[];
  readonly large: readonly string[];
}

/**
 * Returns the flags for a V8 version. V8 13 (Node.js 24) can count external memory toward the heap
 * limit, so less headroom achieves the same collection rate.
 */
export function heapFlags(v8Version: string): HeapFlags {
  if (Number.parseInt(v8Version, 10) < 13) {
    return { small: ['--heap-growing-percent=400'], large: ['--heap-growing-percent=0'] };
  }
  return {
    small: ['--external-memory-accounted-in-global-limit', '--heap-growing-percent=100'],
    large: ['--no-external-memory-accounted-in-global-limit', '--heap-growing-percent=0'],
  };
}

export class GcTuner {
  readonly #heap: Heap;
  readonly #flags: HeapFlags;
  #set: readonly string[] | undefined;

  constructor(heap: Heap, flags: HeapFlags) {
    this.#heap = heap;
    this.#flags = flags;
  }

  /** Applies the flags for the current heap size. */
  check(): void {
    const flags = this.#heap.usedBytes() < smallHeapBytes ? this.#flags.small : this.#flags.large;
    if (flags === this.#set) return;
    this.#set = flags;
    this.#heap.setFlags(flags);
  }
}

/**
 * Tunes garbage collection for the rest of the process's life, without keeping it alive. The
 * settings are process-wide, so libraries must not call this.
 */
export function tuneGarbageCollection(): void {
  const tuner = new GcTuner(nodeHeap, heapFlags(process.versions.v8));
  tuner.check();
  setInterval(() => tuner.check(), checkMs).unref();
}
