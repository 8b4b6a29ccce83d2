/**
 * Compacts old revisions on a schedule (`--auto-compaction-mode`, `--auto-compaction-retention`).
 * Only the leader compacts, but all members sample the revision so that a new leader can continue.
 *
 * - `periodic` samples the revision ten times per period, or per hour for longer periods. After one
 *   full period, it compacts once per period (or hour) to the revision sampled a period ago, or one
 *   sample earlier.
 * - `revision` compacts every five minutes, keeping the configured number of revisions.
 */
import type { Clock, LogFields, Logger, Timer } from '@quorate/base';
import { CompactionRequest, type CompactionResponse, KvError } from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import type { AutoCompaction } from '../config.ts';

export interface AutoCompactorOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly isLeader: () => boolean;
  /** Returns the current revision, or undefined while the state machine is unavailable. */
  readonly currentRevision: () => number | undefined;
  /** Proposes a compaction. */
  readonly compact: (request: CompactionRequest, reply: Reply<CompactionResponse>) => void;
}

const hourMs = 3_600_000;
/** Number of revision samples per period. A failed compaction is retried at the next sample. */
const samplesPerPeriod = 10;
/** Interval between compactions in revision mode. */
const revisionModeMs = 300_000;

/** Starts compacting according to `retention`. Returns a function that stops it. */
export function autoCompact(retention: AutoCompaction, options: AutoCompactorOptions): () => void {
  const schedule =
    retention.mode === 'periodic'
      ? new PeriodicCompaction(retention.periodMs, options)
      : new RevisionCompaction(retention.revisions, options);
  schedule.start();
  return () => schedule.stop();
}

/** Base class of both modes: checks at a fixed interval and runs one compaction at a time. */
abstract class Schedule {
  protected readonly options: AutoCompactorOptions;
  readonly #intervalMs: number;
  #timer: Timer | undefined;
  #isProposing = false;

  constructor(intervalMs: number, options: AutoCompactorOptions) {
    this.#intervalMs = intervalMs;
    this.options = options;
  }

  start(): void {
    this.began();
    this.#arm();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  protected began(): void {}
  /** Returns the revision to compact to, or undefined if no compaction is due. */
  protected abstract due(): number | undefined;
  /** Called at every interval, on followers too. */
  protected abstract passed(): void;
  protected abstract succeeded(revision: number): void;

  #arm(): void {
    this.#timer = this.options.clock.after(this.#intervalMs, () => {
      this.#arm();
      this.#check();
    });
  }

  #check(): void {
    if (!this.#isProposing && this.options.isLeader()) {
      const revision = this.due();
      if (revision !== undefined) this.#compact(revision);
    }
    this.passed();
  }

  #compact(revision: number): void {
    const { clock, logger, compact } = this.options;
    const startedMs = clock.nowMs();
    this.#isProposing = true;
    logger.info('starting automatic compaction', { revision });
    const done = (): void => {
      this.#isProposing = false;
      this.succeeded(revision);
      logger.info('completed automatic compaction', { revision, tookMs: Math.round(clock.nowMs() - startedMs) });
    };
    const fail = (error: unknown): void => {
      // A client has already compacted this revision.
      if (error instanceof KvError && error.code === 'compacted') {
        done();
        return;
      }
      this.#isProposing = false;
      const fields: LogFields = { revision, reason: String(error), retryMs: this.#intervalMs };
      logger.warn('automatic compaction failed', fields);
    };
    compact(CompactionRequest.create({ revision }), { ok: done, encoded: done, pieces: done, fail });
  }
}

class PeriodicCompaction extends Schedule {
  readonly #periodMs: number;
  /** Number of samples to keep: one period's worth, plus one. */
  readonly #kept: number;
  /** Sampled revisions, oldest first. After a full period, the first one is a period old. */
  readonly #revisions: number[] = [];
  #lastRevision = 0;
  #lastSuccessMs: number;
  /**
   * Delay before the next compaction: a full period at first, then the period or one hour,
   * whichever is shorter.
   */
  #waitMs: number;

  constructor(periodMs: number, options: AutoCompactorOptions) {
    const intervalMs = Math.min(periodMs, hourMs) / samplesPerPeriod;
    super(intervalMs, options);
    this.#periodMs = periodMs;
    this.#kept = Math.floor(periodMs / intervalMs) + 1;
    this.#lastSuccessMs = options.clock.nowMs();
    this.#waitMs = periodMs;
  }

  protected override began(): void {
    this.passed();
  }

  protected due(): number | undefined {
    const revision = this.#revisions[0];
    if (revision === undefined || revision === this.#lastRevision) return undefined;
    if (this.options.clock.nowMs() - this.#lastSuccessMs < this.#waitMs) return undefined;
    this.#waitMs = Math.min(this.#periodMs, hourMs);
    return revision;
  }

  protected passed(): void {
    const revision = this.options.currentRevision() ?? this.#revisions.at(-1);
    if (revision === undefined) return;
    this.#revisions.push(revision);
    if (this.#revisions.length > this.#kept) this.#revisions.shift();
  }

  protected succeeded(revision: number): void {
    this.#lastRevision = revision;
    this.#lastSuccessMs = this.options.clock.nowMs();
  }
}

class RevisionCompaction extends Schedule {
  readonly #kept: number;
  #lastRevision = 0;

  constructor(kept: number, options: AutoCompactorOptions) {
    super(revisionModeMs, options);
    this.#kept = kept;
  }

  protected due(): number | undefined {
    const revision = (this.options.currentRevision() ?? 0) - this.#kept;
    return revision <= 0 || revision === this.#lastRevision ? undefined : revision;
  }

  protected passed(): void {}

  protected succeeded(revision: number): void {
    this.#lastRevision = revision;
  }
}
