/**
 * Counts the CPU time and the allocations of this process. Preloaded into a member with
 * `--import usage.js?socket=PATH`, it reports them to every connection on that socket.
 */
import { createServer } from 'node:net';
import { GCProfiler, getHeapStatistics } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

export interface Usage {
  /** CPU time of all threads. */
  readonly cpuMicros: number;
  /** Bytes that the main thread has allocated on the heap, whether or not they are still in use. */
  readonly allocatedBytes: number;
}

const profiler = new GCProfiler();
let freedBytes = 0;
profiler.start();

/** Returns the totals so far. */
export function readUsage(): Usage {
  for (const { beforeGC, afterGC } of profiler.stop().statistics) {
    freedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  }
  profiler.start();
  const { user, system } = process.cpuUsage();
  return { cpuMicros: user + system, allocatedBytes: freedBytes + getHeapStatistics().used_heap_size };
}

const socket = new URL(import.meta.url).searchParams.get('socket');
if (socket !== null && isMainThread) {
  createServer((connection) => connection.end(JSON.stringify(readUsage())))
    .listen(socket)
    .unref();
}
