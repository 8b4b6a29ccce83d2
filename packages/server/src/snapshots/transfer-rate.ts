/**
 * Adapts the rate of a snapshot to the load when no limit is given: ever faster, as long as the log
 * of this member is written as quickly as callers are used to. The receiver may share its disk, its
 * network or its processors with those who answer them.
 */
import type { Pace } from '@quorate/wal';

/**
 * The slowest rate, in bytes a second. A receiver must get ahead of the writes that go on, whatever
 * the disks are like.
 */
export const slowestRate: number = 20 * 1024 * 1024;
const fastestRate = 1024 * 1024 * 1024;
/**
 * A write to the log says that too much is asked of the disks when it takes so many times as long
 * as those before the transfer did on average.
 */
const slowSync = { timesUsual: 15, msMin: 5, msMax: 40 } as const;
/** Time between two changes of the rate, in milliseconds. */
const lookMs = 100;
const change = { up: 1.15, down: 0.6 } as const;

export class TransferRate {
  readonly #slowSyncMs: number;
  #bytesPerSecond = slowestRate;
  #lookedMs: number;
  #isStrained = false;

  /** `usual`: the writes to the log until now. */
  constructor(nowMs: number, usual: Pick<Pace, 'writes' | 'tookMs'>) {
    const { timesUsual, msMin, msMax } = slowSync;
    const slowMs = usual.writes === 0 ? msMax : (timesUsual * usual.tookMs) / usual.writes;
    this.#slowSyncMs = Math.min(msMax, Math.max(msMin, slowMs));
    this.#lookedMs = nowMs;
  }

  /**
   * Bytes a second from `nowMs` on, when a write to the log has been under way for `syncingMs`. Ask
   * for every chunk.
   */
  next(nowMs: number, syncingMs: number): number {
    this.#isStrained ||= syncingMs > this.#slowSyncMs;
    if (nowMs - this.#lookedMs >= lookMs) {
      const wanted = this.#bytesPerSecond * (this.#isStrained ? change.down : change.up);
      this.#bytesPerSecond = Math.min(fastestRate, Math.max(slowestRate, wanted));
      this.#lookedMs = nowMs;
      this.#isStrained = false;
    }
    return this.#bytesPerSecond;
  }
}
