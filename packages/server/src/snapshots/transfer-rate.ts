/**
 * Adapts the snapshot send rate when no limit is configured: the rate grows as long as local WAL
 * writes stay near their usual latency. The receiver may share a disk, network or CPU with members
 * that serve clients.
 */
import type { WriteStats } from '@quorate/wal';

/** Minimum rate in bytes/s. The receiver must outpace ongoing writes even on slow disks. */
export const slowestRate: number = 20 * 1024 * 1024;
const fastestRate = 1024 * 1024 * 1024;
/**
 * A WAL write indicates disk contention if it takes `timesBaseline` times the average from before
 * the transfer, clamped to these bounds.
 */
const slowSync = { timesBaseline: 15, msMin: 5, msMax: 40 } as const;
/** Interval between rate adjustments. */
const adjustIntervalMs = 100;
const change = { up: 1.15, down: 0.6 } as const;

export class TransferRate {
  readonly #slowSyncMs: number;
  #bytesPerSecond = slowestRate;
  #adjustedMs: number;
  #isStrained = false;

  /** `baseline` holds the WAL write statistics from before the transfer. */
  constructor(nowMs: number, baseline: Pick<WriteStats, 'writes' | 'tookMs'>) {
    const { timesBaseline, msMin, msMax } = slowSync;
    const slowMs = baseline.writes === 0 ? msMax : (timesBaseline * baseline.tookMs) / baseline.writes;
    this.#slowSyncMs = Math.min(msMax, Math.max(msMin, slowMs));
    this.#adjustedMs = nowMs;
  }

  /**
   * Returns the rate in bytes/s, given that the current WAL write has taken `syncingMs` so far.
   * Call it for every chunk.
   */
  next(nowMs: number, syncingMs: number): number {
    this.#isStrained ||= syncingMs > this.#slowSyncMs;
    if (nowMs - this.#adjustedMs >= adjustIntervalMs) {
      const wanted = this.#bytesPerSecond * (this.#isStrained ? change.down : change.up);
      this.#bytesPerSecond = Math.min(fastestRate, Math.max(slowestRate, wanted));
      this.#adjustedMs = nowMs;
      this.#isStrained = false;
    }
    return this.#bytesPerSecond;
  }
}
