/**
 * The `timeoutMs` of `open`. It is paused while the member deletes overdue keys: a backlog must not
 * make `open` fail, and ending that wait early would serve the keys. The member bounds the wait itself.
 */
import type { Clock, Timer } from '@quorate/base';

/** The obstacle of a startup during which the timeout is paused. */
export const deletingOverdueKeys = 'keys whose TTL has passed are being deleted';

export class OpenTimeout {
  readonly #clock: Clock;
  readonly #onExpired: () => void;
  /** Time left when the timer was last started or paused. */
  #leftMs: number;
  #running: { readonly timer: Timer; readonly sinceMs: number } | undefined;

  /** Starts the timeout. */
  constructor(clock: Clock, timeoutMs: number | undefined, onExpired: () => void) {
    this.#clock = clock;
    this.#onExpired = onExpired;
    this.#leftMs = timeoutMs ?? Number.POSITIVE_INFINITY;
    this.resume();
  }

  pause(): void {
    if (this.#running === undefined) return;
    this.#running.timer.cancel();
    this.#leftMs = Math.max(this.#leftMs - (this.#clock.nowMs() - this.#running.sinceMs), 0);
    this.#running = undefined;
  }

  resume(): void {
    if (this.#running !== undefined || this.#leftMs === Number.POSITIVE_INFINITY) return;
    this.#running = { timer: this.#clock.after(this.#leftMs, this.#onExpired), sinceMs: this.#clock.nowMs() };
  }

  /** Stops it for good. */
  cancel(): void {
    this.pause();
    this.#leftMs = Number.POSITIVE_INFINITY;
  }
}
