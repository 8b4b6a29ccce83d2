/**
 * A simulated operating-system process: its code stops when it dies, and all its callbacks are
 * delayed while it is paused. Every callback into a member passes through here.
 */
import type { Scheduler } from '../scheduler.ts';

export class SimProcess {
  readonly #scheduler: Scheduler;
  readonly #enter: (run: () => void) => void;
  readonly #onUncaught: ((error: unknown) => void) | undefined;
  readonly #deathListeners: (() => void)[] = [];
  /** The callbacks that wait for the end of a pause, oldest first. */
  readonly #held: (() => void)[] = [];
  #alive = true;
  #isFrozen = false;
  #pausedUntilMs = 0;
  /** The scheduler's event in which the process ran last. */
  #lastEvent = -1;

  /**
   * `onUncaught` receives the errors that callbacks throw. By default they fail the run. `enter`
   * wraps each callback.
   */
  constructor(
    scheduler: Scheduler,
    onUncaught?: (error: unknown) => void,
    enter: (run: () => void) => void = (run) => run(),
  ) {
    this.#onUncaught = onUncaught;
    this.#enter = enter;
    this.#scheduler = scheduler;
  }

  get alive(): boolean {
    return this.#alive;
  }

  get isPaused(): boolean {
    return this.#isFrozen || this.#pausedUntilMs > this.#scheduler.nowMs;
  }

  /**
   * Wraps a callback so that it is dropped if the process is dead, and deferred while it is paused.
   */
  readonly guard = (run: () => void): (() => void) => {
    return () => {
      if (!this.#alive) return;
      // After a pause, only the calls of the running callback may overtake those that are still held.
      const mustQueue = this.#held.length > 0 && this.#lastEvent !== this.#scheduler.eventCount;
      if (!this.isPaused && !mustQueue) return this.#run(run);
      this.#held.push(run);
      if (!this.#isFrozen) this.#scheduler.after(this.#pausedUntilMs - this.#scheduler.nowMs, this.#wake);
    };
  };

  /** Runs the oldest held callback. Unless the process is frozen, each one has a wakeup scheduled. */
  readonly #wake = (): void => {
    if (!this.#alive || this.#isFrozen || this.#held.length === 0) return;
    if (this.isPaused) this.#scheduler.after(this.#pausedUntilMs - this.#scheduler.nowMs, this.#wake);
    else this.#run(this.#held.shift()!);
  };

  #wakeAll(): void {
    for (const _ of this.#held) this.#scheduler.after(0, this.#wake);
  }

  #run(run: () => void): void {
    this.#lastEvent = this.#scheduler.eventCount;
    this.#scheduler.processEvents.current = this;
    try {
      this.#enter(run);
    } catch (error) {
      if (this.#onUncaught === undefined) throw error;
      this.#onUncaught(error);
    }
  }

  /** Calls `run` after a delay, through {@link guard}. */
  after(delayMs: number, run: () => void): void {
    this.#scheduler.after(delayMs, this.guard(run));
  }

  /**
   * Runs `make` after a delay, through {@link guard}, and settles with its result. Never settles if
   * the process has died.
   */
  later<T>(delayMs: number, make: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.after(delayMs, () => {
        try {
          resolve(make());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Pauses the process, like SIGSTOP. */
  pause(durationMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#scheduler.nowMs + durationMs);
  }

  /** Ends a {@link pause} at `untilMs` at the latest. */
  shortenPause(untilMs: number): void {
    this.#pausedUntilMs = Math.min(this.#pausedUntilMs, untilMs);
    this.#wakeAll();
  }

  /** Pauses or resumes the process, for a pause of unknown duration. */
  setPaused(isPaused: boolean): void {
    if (this.#isFrozen && !isPaused) this.#wakeAll();
    this.#isFrozen = isPaused;
  }

  onDeath(fn: () => void): void {
    this.#deathListeners.push(fn);
  }

  kill(): void {
    this.#alive = false;
    for (const listener of this.#deathListeners.splice(0)) listener();
  }
}
