/**
 * Makes reads that need no I/O yield to the event loop. A loop of them would otherwise keep timers
 * from firing, and the member from acknowledging writes.
 */
import type { Clock } from '@quorate/base';

/**
 * Limits of the reads in one event loop iteration; further reads wait for the next. Shorter bursts
 * split the writes between those reads into smaller batches, which costs CPU time.
 */
const burstMs = 1;
export const burstReadsMax = 256;

export class ReadBursts {
  readonly #clock: Clock;
  readonly #onDeferring: ((release: () => void) => void) | undefined;
  #startMs = 0;
  #readCount = 0;
  #deferred: ((error: undefined) => void)[] = [];

  /** `onDeferring` is called for the first read that waits, and may arrange for an earlier {@link release}. */
  constructor(clock: Clock, onDeferring?: (release: () => void) => void) {
    this.#clock = clock;
    this.#onDeferring = onDeferring;
  }

  /** Counts a read, and returns whether it may complete immediately. Otherwise, call {@link defer}. */
  admit(nowMs: number): boolean {
    if (this.#readCount++ === 0) {
      this.#startMs = nowMs;
      this.#clock.soon(this.#end);
    }
    return this.#readCount <= burstReadsMax && nowMs - this.#startMs < burstMs;
  }

  /** Calls `done` in the next event loop iteration, or at an earlier {@link release}. */
  defer(done: (error: undefined) => void): void {
    if (this.#deferred.length === 0) this.#onDeferring?.(this.release);
    this.#deferred.push(done);
  }

  /** Uses up the burst of this event loop iteration, so that its further reads are deferred. */
  exhaust(): void {
    if (this.#readCount === 0) this.#clock.soon(this.#end);
    this.#readCount = burstReadsMax;
  }

  /** Completes the deferred reads. */
  readonly release = (): void => {
    if (this.#deferred.length === 0) return;
    const deferred = this.#deferred;
    this.#deferred = [];
    for (const done of deferred) done(undefined);
  };

  readonly #end = (): void => {
    this.#readCount = 0;
    this.release();
  };
}
