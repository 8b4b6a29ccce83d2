/**
 * Reads the whole store again and again in the background to find damage (`--scrub-interval`,
 * `--scrub-rate-bytes`, with defaults in `server/src/config.ts`), while other members still have
 * sound copies. A pass goes slice by slice with pauses that keep to a rate; a pass over a small
 * store takes a moment, one over a large store minutes, with little effect on callers. Damage
 * ends the process (corruption-marker.ts).
 */
import type { RowRun } from '@quorate/backend';
import type { Clock, Counter, Logger, Meter, Timer } from '@quorate/base';
import type { ScrubSlice } from '@quorate/mvcc';
import type { StateMachine } from '../state/state-machine.ts';

/**
 * Cost of reading a row besides its bytes, as bytes: a store of tiny rows must not be read faster
 * than one of large ones.
 */
const rowCostBytes = 512;
/** A slice that takes longer has waited for the disk: the store is not all in memory. */
const coldSliceMs = 4;

interface Pass {
  readonly state: StateMachine;
  readonly slices: Iterator<ScrubSlice>;
  readonly startedMs: number;
  /** From then on its rows are brought into memory first, which costs more than reading them. */
  isCold: boolean;
}

export interface ScrubberOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  /** The live state; undefined while there is none. */
  readonly state: () => StateMachine | undefined;
  /**
   * `--scrub-interval`: between the end of a pass and the begin of the next, in milliseconds; 0
   * switches it off.
   */
  readonly intervalMs: number;
  /** `--scrub-rate-bytes`: bytes read in a second. */
  readonly bytesPerSecond: number;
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

  /** Begins to take passes. */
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

  /** One slice, then a pause as long as its bytes are worth. */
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

  /** Undefined at the end of a pass, also when another state took the place of the one it read. */
  #nextSlice(): ScrubSlice | undefined {
    const { clock, logger, state } = this.#options;
    const live = state();
    if (live === undefined) {
      this.#pass = undefined;
      return undefined;
    }
    this.#pass ??= { state: live, slices: live.store.scrub(), startedMs: clock.nowMs(), isCold: false };
    const pass = this.#pass;
    const beganMs = clock.nowMs();
    const next = pass.state === live ? pass.slices.next() : undefined;
    pass.isCold ||= clock.nowMs() - beganMs > coldSliceMs;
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
