/**
 * The functions that read the system's time, even if a test runner enabled fake timers before this
 * module was loaded. Jest's `enableGlobally` and Vitest's setup files do that.
 */
import { performance } from 'node:perf_hooks';
import { runInNewContext } from 'node:vm';

/** How long a replaced `Date.now` must return the same time to count as frozen. */
const frozenMs = 2;

/** Returns the real `performance.now`. Fake timers shadow it with an own property. */
export function monotonicSource(): () => number {
  const { now } = Object.getPrototypeOf(performance) as Partial<typeof performance>;
  // Other runtimes may define the method on the object itself.
  return (now ?? performance.now).bind(performance);
}

/**
 * Returns `Date.now`, or the real function if fake timers have frozen it. A replacement that keeps
 * running is respected, because it deliberately shifts the time of the whole process.
 */
export function wallSource(): () => number {
  const { now } = Date;
  if (/^function now\(\) \{\s*\[native code\]/.test(Function.prototype.toString.call(now))) return now;
  const seenMs = now();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, frozenMs);
  // A new context has its own Date, which no test runner has replaced.
  return now() === seenMs ? (runInNewContext('Date.now') as () => number) : now;
}
