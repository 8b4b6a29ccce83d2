/**
 * Clocks backed by Node.js timers. They work around two pitfalls: a delay above 2^31-1 ms fires
 * immediately, and a timer can fire slightly early relative to the monotonic clock.
 *
 * They also ignore a test runner's fake timers, so a member or client keeps running in such a test.
 */

import { performance } from 'node:perf_hooks';
import { hrtime } from 'node:process';
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { runInNewContext } from 'node:vm';
import type { Clock, Timer } from '../clock.ts';

/** How long a replaced `Date.now` must return the same time to count as frozen. */
const frozenMs = 2;

// Captured at load time, because fake timers may replace the module exports as well as the globals.
const node = { hrtime, setTimeout, clearTimeout, setImmediate, wallMs: wallSource() } as const;

/**
 * The real functions for immediates. They are captured here because this module loads with the
 * library, whereas lmdb may load after fake timers were installed.
 */
export const nodeImmediates: Pick<typeof globalThis, 'setImmediate' | 'clearImmediate'> = {
  setImmediate,
  clearImmediate,
};

/** Maximum delay that setTimeout supports. Longer delays are split into segments. */
export const timeoutMsMax: number = 2 ** 31 - 1;

/** The system clock. Its timers keep the process alive until they fire or are canceled. */
export const nodeClock: Clock = clockOf({ ...node, nowMs: monotonicSource() });

/** The system clock for background work. Its timers do not keep the process alive. */
export const backgroundClock: Clock = clockOf({
  nowMs: nodeClock.nowMs,
  setTimeout: (fn, delayMs) => node.setTimeout(fn, delayMs).unref(),
  clearTimeout: node.clearTimeout,
});

/**
 * A clock whose `nowMs` is comparable across all processes on the host. The other clocks count from
 * process start.
 */
export const hostClock: Clock = clockOf({ ...node, nowMs: () => Number(node.hrtime.bigint()) / 1e6 });

/** The primitives that a clock is built on. */
interface Timers {
  readonly nowMs: () => number;
  readonly setTimeout: (fn: () => void, delayMs: number) => NodeJS.Timeout;
  readonly clearTimeout: (timeout: NodeJS.Timeout) => void;
}

/** Creates a clock from timer primitives. Exported for tests. */
export function clockOf(timers: Timers): Clock {
  const { nowMs } = timers;
  return {
    nowMs,
    wallMs: node.wallMs,
    after: (delayMs, fn) => new NodeTimer(timers, nowMs() + Math.max(0, delayMs), fn),
    soon: (fn) => {
      node.setImmediate(fn);
    },
  };
}

/**
 * Returns the real `performance.now`, which fake timers shadow with an own property. Jest's
 * `enableGlobally` and Vitest's setup files enable them before this module is loaded.
 */
function monotonicSource(): () => number {
  const { now } = Object.getPrototypeOf(performance) as Partial<typeof performance>;
  // Other runtimes may define the method on the object itself.
  return (now ?? performance.now).bind(performance);
}

/**
 * Returns `Date.now`, or the real function if fake timers have frozen it. A replacement that keeps
 * running is respected, because it deliberately shifts the time of the whole process.
 */
function wallSource(): () => number {
  const { now } = Date;
  if (/^function now\(\) \{\s*\[native code\]/.test(Function.prototype.toString.call(now))) return now;
  const seenMs = now();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, frozenMs);
  // A new context has its own Date, which no test runner has replaced.
  return now() === seenMs ? (runInNewContext('Date.now') as () => number) : now;
}

class NodeTimer implements Timer {
  readonly #timers: Timers;
  readonly #dueMs: number;
  readonly #fn: () => void;
  readonly #onTimeout = (): void => this.#wake();
  #timeout: NodeJS.Timeout;
  #isUnreferenced = false;

  constructor(timers: Timers, dueMs: number, fn: () => void) {
    this.#timers = timers;
    this.#dueMs = dueMs;
    this.#fn = fn;
    this.#timeout = this.#sleep();
  }

  cancel(): void {
    this.#timers.clearTimeout(this.#timeout);
  }

  unref(): void {
    this.#isUnreferenced = true;
    this.#timeout.unref();
  }

  #sleep(): NodeJS.Timeout {
    // On a busy host the deadline may have passed, and Node.js warns about negative delays.
    const leftMs = Math.max(0, Math.ceil(this.#dueMs - this.#timers.nowMs()));
    const timeout = this.#timers.setTimeout(this.#onTimeout, Math.min(leftMs, timeoutMsMax));
    return this.#isUnreferenced ? timeout.unref() : timeout;
  }

  #wake(): void {
    if (this.#timers.nowMs() < this.#dueMs) this.#timeout = this.#sleep();
    else this.#fn();
  }
}
