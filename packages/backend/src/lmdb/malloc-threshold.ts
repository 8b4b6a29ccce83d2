/**
 * Makes glibc retain freed memory. Large values pass through several short-lived buffers on their
 * way into lmdb. By default, glibc returns that memory to the kernel, which must zero and map each
 * page again, costing 25% of the CPU time of a 60 KiB put.
 *
 * JavaScript cannot call mallopt, but glibc adjusts its thresholds dynamically. After an mmapped
 * block of up to 32 MiB is freed, blocks up to that size come from the heap, and the heap is
 * trimmed only beyond twice that size (mallopt(3), M_MMAP_THRESHOLD). The block is never written,
 * so it uses no physical memory. Other C libraries are unaffected.
 */
import { memoryLimitBytes } from '@quorate/base/node';

const thresholdBytesMax = 32 * 1024 * 1024;
/** An upper bound on malloc's header and rounding overhead. */
const overheadBytes = 64 * 1024;

/** Each thread's heap can retain 64 MiB, which a smaller container cannot afford. */
const limitBytesMin = 1024 * 1024 * 1024;

let isDone = false;

/**
 * Raises the threshold, once per process. It triggers a garbage collection and takes effect after
 * it, so do not call it during startup.
 */
export function keepFreedMemory(): void {
  if (isDone) return;
  isDone = true;
  if ((memoryLimitBytes() ?? limitBytesMin) < limitBytesMin) return;
  Buffer.allocUnsafeSlow(thresholdBytesMax - overheadBytes);
}
