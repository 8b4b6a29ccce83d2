/** The background tasks of a loop. Each wakes the loop when it ends, and the loop gets its error. */

import { setMaxListeners } from 'node:events';
import type { Clock, Wakeup } from '@quorate/base';

export class TaskGroup {
  readonly #wakeup: Wakeup;
  readonly #clock: Clock;
  readonly #ended = new AbortController();
  #failure: { readonly error: unknown } | undefined;

  constructor(wakeup: Wakeup, clock: Clock) {
    this.#clock = clock;
    this.#wakeup = wakeup;
    setMaxListeners(0, this.signal);
  }

  /** Aborted when the group ends. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  run(task: Promise<unknown>): void {
    task.then(this.notify, (error: unknown) => {
      this.#failure ??= { error };
      this.notify();
    });
  }

  /** Wakes the loop after the other responses that have arrived, so that one step covers them all. */
  readonly notify = (): void => this.#wakeup.notifySoon(this.#clock);

  /** Throws the first error of a task since the last call. */
  throwIfFailed(): void {
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) throw failure.error;
  }

  end(): void {
    this.#ended.abort();
  }
}
