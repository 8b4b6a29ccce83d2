/**
 * Periodically reads the whole store in the background to detect corruption while other members
 * still have intact replicas (`--scrub-interval`, `--scrub-rate-bytes`). Each pass is rate-limited,
 * slice by slice, so it has little effect on clients and takes minutes on a large store. Corruption
 * is fatal to the process.
 */
import type { RowRun } from '@quorate/backend';
import type { Clock, Counter, Logger, Meter, Timer } from '@quorate/base';
import type { ScrubSlice } from '@quorate/mvcc';
import type { StateMachine } from '../state/state-machine.ts';

/**
 * Fixed cost charged per row, so that a store of tiny rows does not use more CPU than one of large
 * rows.
 */
const rowCostBytes = 512;
/**
 * A slower slice that read from disk shows that the store is not fully in the page cache. Time alone
 * does not: compilation, garbage collection or a busy host delays some slice of almost every pass.
 */
const coldSliceMs = 4;

interface Pass {
  readonly state: StateMachine;
  readonly slices: Iterator<ScrubSlice>;
  readonly startedMs: number;
  /** Once set, slices are prefetched. For cached rows, prefetching would cost more than reading. */
  isCold: boolean;
}

export interface ScrubberOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  /** Returns the live state machine, or undefined if none is open. */
  readonly state: () => StateMachine | undefined;
  /** Delay between passes (`--scrub-interval`). 0 disables scrubbing. */
  readonly intervalMs: number;
  /** Maximum read rate (`--scrub-rate-bytes`). */
  readonly bytesPerSecond: number;
  /** Returns a number that grows with each disk read. Without it, every slow slice counts as one. */
  readonly countDiskReads?: (() => number) | undefined;
  readonly onFatal: (error: unknown) => void;
}

export class Scrubber {
  readonly #options: ScrubberOptions;
  readonly #rows: Counter;
  readonly #bytes: Counter;
  readonly #passes: Counter;
  #timer: Timer | undefined;
  #stopped = false;
  #pass: Pass | undefined;
  #finishedWallMs = 0;

  constructor(options: ScrubberOptions) {
    const { meter } = options;
    this.#options = options;
    this.#rows = meter.counter({ name: 'quorate_scrub_rows_total', help: 'Rows verified by the background scrubber.' });
    this.#bytes = meter.counter({
      name: 'quorate_scrub_bytes_total',
      help: 'Bytes verified by the background scrubber.',
    });
    this.#passes = meter.counter({
      name: 'quorate_scrub_passes_total',
      help: 'Completed scrub passes that found no corruption.',
    });
    meter.observedGauge(
      {
        name: 'quorate_scrub_last_finished_seconds',
        help: 'Unix time of the last scrub pass that found no corruption.',
      },
      () => this.#finishedWallMs / 1000,
    );
  }

  /** Schedules the first pass. */
  start(): void {
    if (this.#options.intervalMs > 0) this.#later(this.#options.intervalMs);
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #later(delayMs: number, next?: ScrubSlice['next']): void {
    if (this.#stopped) return;
    this.#timer = this.#options.clock.after(delayMs, () => {
      const pass = this.#pass;
      if (next === undefined || pass?.isCold !== true || pass.state !== this.#options.state()) this.#step();
      else prefetch(pass.state, next).then(() => this.#later(0), this.#options.onFatal);
    });
  }

  /** Reads one slice, then waits in proportion to its size. */
  #step(): void {
    const { intervalMs, bytesPerSecond, onFatal } = this.#options;
    try {
      const read = this.#nextSlice();
      if (read === undefined) {
        this.#later(intervalMs);
        return;
      }
      this.#rows.add(read.rows);
      this.#bytes.add(read.sizeBytes);
      this.#later(((read.sizeBytes + read.rows * rowCostBytes) * 1000) / bytesPerSecond, read.next);
    } catch (error) {
      onFatal(error);
    }
  }

  /** Returns undefined at the end of a pass, or if the store was replaced during the pass. */
  #nextSlice(): ScrubSlice | undefined {
    const { clock, logger, state, countDiskReads } = this.#options;
    const live = state();
    if (live === undefined) {
      this.#pass = undefined;
      return undefined;
    }
    this.#pass ??= { state: live, slices: live.store.scrub(), startedMs: clock.nowMs(), isCold: false };
    const pass = this.#pass;
    const diskReads = countDiskReads?.();
    const beganMs = clock.nowMs();
    const next = pass.state === live ? pass.slices.next() : undefined;
    if (clock.nowMs() - beganMs > coldSliceMs)
      pass.isCold ||= diskReads === undefined || countDiskReads?.() !== diskReads;
    if (next?.done === false) return next.value;
    this.#pass = undefined;
    if (next === undefined) return undefined;
    this.#passes.add();
    this.#finishedWallMs = clock.wallMs();
    logger.debug('background scrub found no corruption', { tookMs: clock.nowMs() - pass.startedMs });
    return undefined;
  }
}

async function prefetch({ store }: StateMachine, rows: () => RowRun[]): Promise<void> {
  const file = store.pinRows();
  try {
    await file?.prefetch(rows());
  } finally {
    file?.close();
  }
}
