/**
 * Limits the garbage of a member's thread under a memory limit. V8 lets 64 MiB of unused buffers
 * accumulate in each thread. This changes no V8 flag, and collects only the calling thread's heap.
 */
import { getHeapStatistics } from 'node:v8';
import vm from 'node:vm';
import type { Clock } from '@quorate/base';
import { backgroundClock } from '@quorate/base/node';
import { bufferGarbageBytes } from '@quorate/server';

export interface ThreadHeap {
  /** Returns the sizes of all objects and of all buffers, including garbage. */
  sample(): { readonly objectBytes: number; readonly bufferBytes: number };
  /** Resolves after a full collection, which is incremental. */
  collect(): Promise<unknown>;
}

/** The fraction of the limit that garbage may use. */
const garbageShare = 1 / 16;
/** Large values can produce 10 MB of garbage in this time. */
const checkMs = 25;

/** Starts collections for the rest of the thread's life, without keeping it alive. */
export function limitThreadGarbage(
  limitBytes: number,
  heap: ThreadHeap = ownHeap,
  clock: Clock = backgroundClock,
): void {
  const garbageBytesMax = garbageShare * limitBytes;
  if (garbageBytesMax >= bufferGarbageBytes) return;
  /** The lowest size of the buffers since the last collection. */
  let liveBytes = Number.POSITIVE_INFINITY;
  const schedule = (): void => void clock.after(checkMs, check);
  const collected = (): void => {
    liveBytes = heap.sample().bufferBytes;
    schedule();
  };
  const check = (): void => {
    const { objectBytes, bufferBytes } = heap.sample();
    liveBytes = Math.min(liveBytes, bufferBytes);
    // A collection takes time in proportion to the objects, so a large heap gets fewer.
    if (bufferBytes - liveBytes <= Math.max(garbageBytesMax, objectBytes / 2)) schedule();
    // The API is experimental. If it fails, V8's own schedule remains.
    else heap.collect().then(collected, () => {});
  };
  check();
}

const ownHeap: ThreadHeap = {
  sample: () => {
    const { used_heap_size: objectBytes, external_memory: bufferBytes } = getHeapStatistics();
    return { objectBytes, bufferBytes };
  },
  collect: async () => vm.measureMemory({ execution: 'eager' }),
};
