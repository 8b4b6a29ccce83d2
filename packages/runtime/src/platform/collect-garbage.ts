/** Runs a full garbage collection without a V8 flag, which an embedded member must not set. */
import { createRequire } from 'node:module';
import { execPath } from 'node:process';
import { getHeapStatistics } from 'node:v8';
import { nodeClock } from '@quorate/base/node';

/** The collection blocks the event loop, so larger heaps are left to V8's incremental one. */
const heapBytesMax = 96 * 1024 * 1024;

/** Collects this thread's heap in a later turn, and returns its unused pages to the system. It opens no port. */
export function collectGarbage(heapBytes: number = getHeapStatistics().used_heap_size): void {
  if (heapBytes > heapBytesMax) return;
  try {
    const { Session } = createRequire(execPath)('node:inspector') as typeof import('node:inspector');
    const session = new Session();
    session.connect();
    // V8 is still using the session while it responds.
    session.post('HeapProfiler.collectGarbage', () => nodeClock.soon(() => session.disconnect()));
  } catch {
    // The inspector may be missing or forbidden, in which case V8 collects the garbage later.
  }
}
