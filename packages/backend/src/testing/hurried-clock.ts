/**
 * A test clock that advances on every read and skips all delays, so time-sliced work uses as many
 * slices as possible.
 */
import type { Clock, Timer } from '@quorate/base';

const msPerRead = 5;

export class HurriedClock implements Clock {
  #nowMs = 0;

  nowMs(): number {
    this.#nowMs += msPerRead;
    return this.#nowMs;
  }

  wallMs(): number {
    return this.#nowMs;
  }

  after(_delayMs: number, run: () => void): Timer {
    const due = setImmediate(run);
    return { cancel: () => clearImmediate(due) };
  }

  soon(run: () => void): void {
    setImmediate(run);
  }
}
