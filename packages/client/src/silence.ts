/** Detects watches on hung members, which would otherwise deliver no events and never fail. */
import type { Timer } from '@quorate/base';
import type { Space } from './space.ts';
import type { Watcher } from './watch.ts';

/** Cancels a watch whose member does not respond to progress requests. */
export class Silence {
  isTooLong = false;
  readonly #watcher: Watcher;
  readonly #space: Space;
  readonly #maxMs: number;
  #timer: Timer;
  #wasHeard = true;

  constructor(watcher: Watcher, space: Space, maxMs: number) {
    this.#watcher = watcher;
    this.#space = space;
    this.#maxMs = maxMs;
    this.#timer = this.#next();
  }

  heard(): void {
    this.#wasHeard = true;
  }

  end(): void {
    this.#timer.cancel();
  }

  #next(): Timer {
    return this.#space.clock.after(this.#maxMs, () => {
      if (this.#wasHeard) {
        this.#wasHeard = false;
        this.#watcher.requestProgress();
        this.#timer = this.#next();
      } else {
        this.isTooLong = true;
        this.#watcher.cancel();
      }
    });
  }
}
