/** A condition variable: loops check their state, then wait for it to change. */
import type { Clock } from '@quorate/base';

export class Wakeup {
  readonly #clock: Clock;
  readonly #waiters = new Set<() => void>();
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves at the next `notify`, after `timeoutMs`, or when the signal is aborted. */
  wait(signal: AbortSignal | undefined, timeoutMs: number = Number.POSITIVE_INFINITY): Promise<void> {
    if (signal?.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        timer?.cancel();
        signal?.removeEventListener('abort', wake);
        this.#waiters.delete(wake);
        resolve();
      };
      const timer = Number.isFinite(timeoutMs) ? this.#clock.after(timeoutMs, wake) : undefined;
      signal?.addEventListener('abort', wake);
      this.#waiters.add(wake);
    });
  }

  notify(): void {
    for (const wake of this.#waiters) wake();
  }

  /** Notifies once for all calls in this event loop iteration. */
  notifySoon(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.soon(() => {
      this.#isScheduled = false;
      this.notify();
    });
  }
}
