/**
 * The clock of one simulated host, which can drift from virtual time and whose wall time can jump.
 */
import type { Clock, Timer } from '@quorate/base';
import type { Scheduler } from '../scheduler.ts';

/** Wall-clock time at the start of every simulation. */
export const epochMs = 1_700_000_000_000;
/** Added to the timers of a drifting clock, so that rounding never makes them fire early. */
const roundingMs = 1e-6;

export class HostClock {
  /** Offset of the wall clock. Changing it does not affect monotonic time or timers. */
  wallOffsetMs = 0;
  /** Called when a suspension ends, before the host's process runs. */
  onResume: (() => void) | undefined;
  readonly #scheduler: Scheduler;
  #rate = 1;
  #hasDrifted = false;
  /** Number of overlapping suspensions, and the virtual time at which the first one began. */
  #suspended = { count: 0, sinceMs: 0 };
  /** Virtual time and local time at the last change of rate. */
  #since = { virtualMs: 0, localMs: 0 };

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get isSuspended(): boolean {
    return this.#suspended.count > 0;
  }

  get nowMs(): number {
    if (this.isSuspended) return this.#since.localMs;
    return this.#since.localMs + (this.#scheduler.nowMs - this.#since.virtualMs) * this.#rate;
  }

  /** Sets how many local milliseconds pass per virtual millisecond. */
  setRate(rate: number): void {
    if (rate === this.#rate) return;
    this.#since = { virtualMs: this.#scheduler.nowMs, localMs: this.nowMs };
    this.#rate = rate;
    this.#hasDrifted = true;
  }

  /** Stops both clocks. The caller must pause the host's process until {@link resume}. */
  suspend(): void {
    this.#since = { virtualMs: this.#scheduler.nowMs, localMs: this.nowMs };
    this.#hasDrifted = true;
    if (this.#suspended.count++ === 0) this.#suspended.sinceMs = this.#scheduler.nowMs;
  }

  /** Restarts the clocks. As on Linux, only the wall clock makes up for the suspension. */
  resume(): void {
    if (--this.#suspended.count > 0) return;
    this.#since.virtualMs = this.#scheduler.nowMs;
    this.wallOffsetMs += this.#scheduler.nowMs - this.#suspended.sinceMs;
    this.onResume?.();
  }

  /** Creates a process's clock. Its timers die with the process, and fire late during a pause. */
  forProcess(guard: (run: () => void) => () => void): Clock {
    return {
      nowMs: () => this.nowMs,
      wallMs: () => Math.floor(epochMs + this.wallOffsetMs + this.nowMs),
      after: (delayMs, run) => this.#after(delayMs, run, guard),
      soon: (run) => void this.#scheduler.after(0, guard(run)),
    };
  }

  #after(delayMs: number, run: () => void, guard: (run: () => void) => () => void): Timer {
    const dueMs = this.nowMs + delayMs;
    const { timers, listener, current } = this.#scheduler.processEvents;
    const pending = listener && { process: current, dueMs: this.#scheduler.nowMs + delayMs / this.#rate };
    if (pending !== undefined) timers.add(pending);
    let isCanceled = false;
    const fire = guard(() => {
      // A paused process can cancel a timer that is already due.
      if (isCanceled) return;
      if (this.#hasDrifted && this.nowMs < dueMs) {
        // A stopped clock gets no closer, so a timer that is almost due must not poll it in tiny steps.
        timer = this.#schedule(Math.max(dueMs - this.nowMs, this.isSuspended ? 1 : 0), fire);
        return;
      }
      if (pending !== undefined) timers.delete(pending);
      this.#publish(delayMs, run);
      run();
    });
    let timer = this.#schedule(delayMs, fire);
    return {
      cancel: () => {
        isCanceled = true;
        if (pending !== undefined) timers.delete(pending);
        timer.cancel();
      },
    };
  }

  #publish(delayMs: number, run: () => void): void {
    const { listener, current: process } = this.#scheduler.processEvents;
    if (listener === undefined || process === undefined) return;
    // Its source text identifies a callback, and the order of magnitude of the delay its caller.
    const kind = `${Math.clz32(delayMs) >> 1} ${run}`;
    listener({ source: 'timer', kind, text: `a timer of ${Math.round(delayMs)} ms`, process });
  }

  #schedule(localMs: number, run: () => void): Timer {
    if (this.#hasDrifted) return this.#scheduler.after(localMs / this.#rate + roundingMs, run);
    // A caller that waits for a rounding error to pass would otherwise wait again, forever.
    return this.#scheduler.after(localMs > 0 ? Math.max(localMs, roundingMs) : 0, run);
  }
}
