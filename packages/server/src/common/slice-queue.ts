/**
 * Runs long operations in slices, in FIFO order and at most one per event loop turn. Otherwise ten
 * concurrent range scans would block the loop ten times as long as one. Every slice is followed by
 * a free turn, so that requests that arrived during the slice are both read and handled before the
 * next one starts.
 */
import type { Clock } from '@quorate/base';

export class SliceQueue {
  readonly #clock: Clock;
  #waiting: (() => void)[] = [];
  readonly #next = (): void => this.#runOne();
  readonly #turnWithout = (): void => this.#clock.soon(this.#next);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Schedules `slice` alone in a later event loop turn. The queue length is bounded by the number of
   * calls in flight.
   */
  add(slice: () => void): void {
    this.#waiting.push(slice);
    if (this.#waiting.length === 1) this.#clock.soon(this.#turnWithout);
  }

  /** Promise form of {@link add}, for async work that yields between slices. */
  readonly turn = (): Promise<void> => new Promise((resolve) => this.add(resolve));

  #runOne(): void {
    const slice = this.#waiting.shift();
    if (this.#waiting.length > 0) this.#clock.soon(this.#turnWithout);
    slice?.();
  }
}
