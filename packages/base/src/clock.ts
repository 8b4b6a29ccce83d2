/**
 * The clock and timer interfaces. All code reads time through an injected clock: the system clock
 * in production, and a virtual one in the simulator.
 */

/** A scheduled callback. */
export interface Timer {
  /** Cancels the callback. Idempotent, and safe to call after the timer has fired. */
  cancel(): void;
  /** Lets the process exit while the timer is pending, as in Node.js. Virtual clocks omit it. */
  unref?(): void;
}

/** Provides the current time and schedules callbacks. */
export interface Clock {
  /** Returns monotonic, possibly fractional milliseconds since an arbitrary origin. */
  nowMs(): number;
  /**
   * Returns milliseconds since the Unix epoch, which may jump. Use it only for display and for ids
   * that must differ between runs.
   */
  wallMs(): number;
  /**
   * Calls `fn` once after at least `delayMs`. Supports delays above 2^31-1 ms, for which setTimeout
   * would fire immediately.
   */
  after(delayMs: number, fn: () => void): Timer;
  /** Calls `fn` on the next event loop iteration, after pending I/O. Cannot be canceled. */
  soon(fn: () => void): void;
}

/** Returns a view of `clock` whose timers do not keep the process alive. */
export function unreferenced(clock: Clock): Clock {
  return {
    nowMs: () => clock.nowMs(),
    wallMs: () => clock.wallMs(),
    soon: (fn) => clock.soon(fn),
    after(delayMs, fn) {
      const timer = clock.after(delayMs, fn);
      timer.unref?.();
      return timer;
    },
  };
}

/** Yields to the event loop, so that other work can run between slices of a long operation. */
export function nextTurn(clock: Pick<Clock, 'soon'>): Promise<void> {
  return new Promise((resolve) => {
    clock.soon(resolve);
  });
}

/** Resolves after `delayMs` on `clock`, or as soon as the signal is aborted. It never rejects. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const wake = (): void => {
      timer.cancel();
      signal?.removeEventListener('abort', wake);
      resolve();
    };
    const timer = clock.after(delayMs, wake);
    signal?.addEventListener('abort', wake);
  });
}
