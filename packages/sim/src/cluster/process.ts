/**
 * A simulated operating-system process: its code stops when it dies, and all its callbacks are
 * delayed while it is paused. Every callback into a member passes through here.
 */
import type { Scheduler } from '../scheduler.ts';
import { Gate } from './gate.ts';

export class SimProcess {
  readonly #scheduler: Scheduler;
  readonly #enter: (run: () => void) => void;
  readonly #frozen: Gate;
  readonly #onUncaught: ((error: unknown) => void) | undefined;
  readonly #deathListeners: (() => void)[] = [];
  /** The callbacks that wait for the end of a {@link pause}. */
  readonly #deferred = new Set<() => void>();
  #alive = true;
  #pausedUntilMs = 0;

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
    this.#frozen = new Gate(scheduler);
  }

  get alive(): boolean {
    return this.#alive;
  }

  get isPaused(): boolean {
    return this.#frozen.isClosed || this.#pausedUntilMs > this.#scheduler.nowMs;
  }

  /**
   * Wraps a callback so that it is dropped if the process is dead, and deferred while it is paused.
   */
  readonly guard = (run: () => void): (() => void) => {
    const guarded = (): void => {
      if (!this.#alive) return;
      const waitMs = this.#pausedUntilMs - this.#scheduler.nowMs;
      if (waitMs > 0) this.#defer(waitMs, guarded);
      else if (this.#frozen.isClosed) this.#frozen.pass(guarded);
      else this.#run(run);
    };
    return guarded;
  };

  #defer(waitMs: number, run: () => void): void {
    const wake = (): void => {
      if (this.#deferred.delete(wake)) run();
    };
    this.#deferred.add(wake);
    this.#scheduler.after(waitMs, wake);
  }

  #run(run: () => void): void {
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
    for (const wake of this.#deferred) this.#scheduler.after(0, wake);
  }

  /** Pauses or resumes the process, for a pause of unknown duration. */
  setPaused(isPaused: boolean): void {
    this.#frozen.setClosed(isPaused);
  }

  onDeath(fn: () => void): void {
    this.#deathListeners.push(fn);
  }

  kill(): void {
    this.#alive = false;
    for (const listener of this.#deathListeners.splice(0)) listener();
  }
}
