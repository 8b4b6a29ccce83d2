/**
 * A simulated operating-system process: its code stops when it dies, and all its callbacks are
 * delayed while it is paused. Every callback into a member passes through here.
 */
import { type CrashPointName, type CrashPoints, SimulatedCrash } from '@quorate/base';
import type { Scheduler } from './scheduler.ts';

export class SimProcess {
  readonly #scheduler: Scheduler;
  readonly #onCrash: (where: string) => void;
  readonly #deathListeners: (() => void)[] = [];
  #alive = true;
  #pausedUntilMs = 0;
  #armed: { readonly name: CrashPointName; hits: number } | undefined;
  /** Number of times each crash point was reached, for coverage across seeds. */
  readonly hits: Map<CrashPointName, number> = new Map();

  constructor(scheduler: Scheduler, onCrash: (where: string) => void) {
    this.#scheduler = scheduler;
    this.#onCrash = onCrash;
  }

  get alive(): boolean {
    return this.#alive;
  }

  /**
   * Wraps a callback so that it is dropped if the process is dead, and deferred while it is paused.
   */
  readonly guard = (run: () => void): (() => void) => {
    const guarded = (): void => {
      if (!this.#alive) return;
      const waitMs = this.#pausedUntilMs - this.#scheduler.nowMs;
      if (waitMs > 0) this.#scheduler.after(waitMs, guarded);
      else run();
    };
    return guarded;
  };

  /**
   * Runs `make` after a delay, through {@link guard}, and settles with its result. Never settles if
   * the process has died.
   */
  later<T>(delayMs: number, make: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#scheduler.after(
        delayMs,
        this.guard(() => {
          try {
            resolve(make());
          } catch (error) {
            reject(error);
          }
        }),
      );
    });
  }

  /** Pauses the process, like SIGSTOP. */
  pause(durationMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#scheduler.nowMs + durationMs);
  }

  /** Crashes the process the `nth` time that it reaches the crash point `name`. */
  arm(name: CrashPointName, nth: number): void {
    this.#armed = { name, hits: nth };
  }

  disarm(): void {
    this.#armed = undefined;
  }

  /** Calls `fn` when the process dies. */
  onDeath(fn: () => void): void {
    this.#deathListeners.push(fn);
  }

  /** Kills the process immediately. */
  kill(): void {
    this.#alive = false;
    for (const listener of this.#deathListeners.splice(0)) listener();
  }

  readonly crashPoints: CrashPoints = {
    hit: (name) => {
      // A pending promise can still run code of a dead process, which must stop here.
      if (!this.#alive) throw new SimulatedCrash(name);
      this.hits.set(name, (this.hits.get(name) ?? 0) + 1);
      const armed = this.#armed;
      if (armed === undefined || armed.name !== name || --armed.hits > 0) return;
      this.#armed = undefined;
      this.#onCrash(name);
      throw new SimulatedCrash(name);
    },
  };
}
