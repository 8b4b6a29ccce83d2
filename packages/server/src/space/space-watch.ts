/**
 * Logs warnings with advice as the store approaches its quota, and exports the level as
 * `quorate_quota_pressure`. If history is compacted automatically, it does not count toward the
 * warnings.
 */

import type { Gauge, Logger, Meter } from '@quorate/base';
import type { QuotaPressure, SpaceLimit } from '@quorate/quota';
import type { SpaceAdvice } from '../runtime.ts';

const levels: Readonly<Record<QuotaPressure, number>> = { none: 0, high: 1, critical: 2, exceeded: 3 };

/**
 * Fraction of the quota at which a store that is mostly history triggers the lowest warning level.
 */
const historyFraction = 0.5;
const historyLevel = 0.5;

/** A disk's limit varies with the size of the WAL, so a level ends only when it would with this factor more in use. */
const diskHysteresis = 1.15;

const disarm = 'kvctl alarm disarm';

/** The default advice, in terms of kvd flags and kvctl commands. */
export const kvdAdvice: SpaceAdvice = {
  compact: (revision, isAlarmed) => `kvctl compaction ${revision} --physical${isAlarmed ? ` && ${disarm}` : ''}`,
  defragment: 'kvctl defrag --cluster',
  disarm,
  quota: '--quota-backend-bytes',
  automatic: '--auto-compaction-on-nospace',
};

export interface SpaceWatchOptions {
  readonly quota: SpaceLimit;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly advice: SpaceAdvice;
  /** Whether history is compacted automatically before the quota is exhausted. */
  readonly compactsOnNoSpace: boolean;
}

/** Current space usage of the store. */
export interface SpaceUsage {
  readonly inUseBytes: number;
  readonly historyBytes: number;
  readonly revision: number;
  /** Whether a NOSPACE alarm is active. */
  readonly isAlarmed: boolean;
  /** Whether a compaction or an automatic defragmentation may be about to reduce the bytes in use. */
  readonly isFreeingSpace: boolean;
}

/** Minimum fraction of the quota that history must use before compaction is recommended. */
const worthwhile = 0.02;

/** How full the store is. */
export interface SpaceReport {
  readonly pressure: QuotaPressure;
  readonly inUseBytes: number;
  /** The quota in bytes, or 0 if there is none. */
  readonly quotaBytes: number;
  /**
   * The command that frees space, or that disarms the alarm if space is available. Empty if no
   * command would help or none is needed.
   */
  readonly run: string;
}

export class SpaceWatch {
  readonly #options: SpaceWatchOptions;
  readonly #gauge: Gauge;
  #pressure: QuotaPressure = 'none';
  /** The warning level at the last check. */
  #level = 0;
  #report: SpaceReport;

  constructor(options: SpaceWatchOptions) {
    this.#options = options;
    this.#gauge = options.meter.gauge({
      name: 'quorate_quota_pressure',
      help: 'Quota usage level: 0 below 80%, 1 from 80%, 2 from 90%, 3 when the quota is exhausted.',
    });
    this.#gauge.set(0);
    const help = 'Whether the member compacts its history instead of rejecting writes: 1 or 0.';
    options.meter.gauge({ name: 'quorate_auto_compaction_on_nospace', help }).set(Number(options.compactsOnNoSpace));
    this.#report = { pressure: 'none', inUseBytes: 0, quotaBytes: options.quota.limitBytes, run: '' };
  }

  /** The result of the last check. */
  get report(): SpaceReport {
    return this.#report;
  }

  /** Updates the report and warns if the level has risen. Cheap enough to call on every tick. */
  check(fields: SpaceUsage): void {
    const { quota } = this.#options;
    const { inUseBytes } = fields;
    const pressure = quota.pressure(inUseBytes);
    if (pressure !== this.#pressure) this.#gauge.set(levels[pressure]);
    this.#pressure = pressure;
    const run = pressure === 'none' ? this.#disarmFor(fields) : this.#commandFor(fields);
    this.#report = { pressure, inUseBytes, quotaBytes: quota.limitBytes, run };
    if (fields.isFreeingSpace) return;
    const level = this.#levelOf(fields);
    if (level > this.#level) this.#warn(level, fields);
    const heldLevel = quota.isDiskBound ? this.#levelOf({ ...fields, inUseBytes: diskHysteresis * inUseBytes }) : 0;
    this.#level = Math.max(level, Math.min(this.#level, heldLevel));
  }

  #disarmFor({ isAlarmed }: SpaceUsage): string {
    return isAlarmed ? this.#options.advice.disarm : '';
  }

  #levelOf({ inUseBytes, historyBytes }: SpaceUsage): number {
    const { compactsOnNoSpace, quota } = this.#options;
    if (compactsOnNoSpace) return levels[quota.pressure(inUseBytes - historyBytes)];
    const level = levels[quota.pressure(inUseBytes)];
    const isHistory = inUseBytes >= historyFraction * quota.limitBytes && historyBytes > inUseBytes / 2;
    return level === 0 && isHistory && quota.limitBytes > 0 ? historyLevel : level;
  }

  /** Returns the compaction command, or an empty string if compacting would not free space. */
  #commandFor({ historyBytes, revision, isAlarmed }: SpaceUsage): string {
    const { advice, compactsOnNoSpace, quota } = this.#options;
    if (compactsOnNoSpace) return '';
    return historyBytes < worthwhile * quota.limitBytes ? '' : advice.compact(revision, isAlarmed);
  }

  #warn(level: number, fields: SpaceUsage): void {
    const { inUseBytes, historyBytes } = fields;
    const { advice, logger, quota } = this.#options;
    const run = this.#commandFor(fields);
    const quotaBytes = quota.limitBytes;
    const share = `${Math.floor((100 * inUseBytes) / quotaBytes)} %`;
    if (quota.isDiskBound && level !== historyLevel) {
      const facts = { inUseBytes, historyBytes, ...(run !== '' && { run }) };
      logger.warn('store is running out of disk space: delete keys, free up space or enlarge the volume', facts);
      return;
    }
    const sizes = { share, inUseBytes, historyBytes, quotaBytes };
    if (run === '') {
      // Partly empty pages count as in use, and automatic defragmentation leaves small gains to the operator.
      const what = `store is running out of space: defragment it, delete keys or raise ${advice.quota}`;
      logger.warn(what, { ...sizes, run: advice.defragment });
      return;
    }
    const what =
      level === historyLevel
        ? `most of the store is uncompacted history: compact it, or use ${advice.automatic}`
        : `store is running out of space: compact the history, then defragment, delete keys or raise ${advice.quota}`;
    logger.warn(what, { ...sizes, run });
  }
}
