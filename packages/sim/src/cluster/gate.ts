/** Holds callbacks while something is stalled, and runs them in order when it resumes. */
import type { Scheduler } from '../scheduler.ts';

export class Gate {
  readonly #scheduler: Scheduler;
  #held: (() => void)[] = [];
  #isClosed = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  setClosed(isClosed: boolean): void {
    this.#isClosed = isClosed;
    if (!isClosed) for (const run of this.#held.splice(0)) this.#scheduler.after(0, () => this.pass(run));
  }

  pass(run: () => void): void {
    if (this.#isClosed) this.#held.push(run);
    else run();
  }
}
