/** A condition variable: loops check their state, then wait for it to change. */
import type { Clock, Timer } from './clock.ts';

export class Wakeup {
  #waiters = new Set<() => void>();
  #isScheduled = false;

  /** Resolves at the next `notify`, or when the signal is aborted. It never rejects. */
  wait(signal?: AbortSignal): Promise<void> {
    return this.#wait(signal, undefined);
  }

  /** Like {@link wait}, but also resolves after `timeoutMs`, unless that is infinite or undefined. */
  waitAtMost(clock: Clock, timeoutMs: number | undefined, signal?: AbortSignal): Promise<void> {
    if (timeoutMs === undefined || !Number.isFinite(timeoutMs)) return this.wait(signal);
    return this.#wait(signal, (wake) => clock.after(timeoutMs, wake));
  }

  notify(): void {
    const waiters = this.#waiters;
    if (waiters.size === 0) return;
    // A long-lived set would retain its discarded tables until a full collection.
    this.#waiters = new Set();
    for (const wake of waiters) wake();
  }

  /** Notifies once for all calls in this event loop iteration. */
  notifySoon(clock: Clock): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    clock.soon(() => {
      this.#isScheduled = false;
      this.notify();
    });
  }

  #wait(signal: AbortSignal | undefined, startTimer: ((wake: () => void) => Timer) | undefined): Promise<void> {
    if (signal?.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        timer?.cancel();
        signal?.removeEventListener('abort', wake);
        this.#waiters.delete(wake);
        resolve();
      };
      const timer = startTimer?.(wake);
      signal?.addEventListener('abort', wake);
      this.#waiters.add(wake);
    });
  }
}
