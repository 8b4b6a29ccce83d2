/**
 * Warns at several levels before the space quota is used up, with what to do; the level is a
 * metric, too (`quorate_quota_pressure`). Where history goes by itself, only the rest counts for
 * the warnings.
 */

import type { Gauge, Logger, Meter } from '@quorate/base';
import type { Quota, QuotaPressure } from '@quorate/quota';
import type { SpaceAdvice } from '../runtime.ts';

const levels: Readonly<Record<QuotaPressure, number>> = { none: 0, high: 1, critical: 2, exceeded: 3 };

/**
 * A store that is mostly history is worth a warning from this part of the quota on. It is the
 * lowest level.
 */
const historyFraction = 0.5;
const historyLevel = 0.5;

const disarm = 'kvctl alarm disarm';

/** The advice of kvd. */
export const programAdvice: SpaceAdvice = {
  compact: (revision, isAlarmed) => `kvctl compaction ${revision} --physical${isAlarmed ? ` && ${disarm}` : ''}`,
  disarm,
  quota: '--quota-backend-bytes',
  automatic: '--auto-compaction-on-nospace',
};

export interface SpaceWatchOptions {
  readonly quota: Quota;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly advice: SpaceAdvice;
  /** Whether history goes by itself before the quota is used up. */
  readonly compactsForRoom: boolean;
}

/** The state of a store. */
export interface StoreFacts {
  readonly inUseBytes: number;
  readonly historyBytes: number;
  readonly revision: number;
  /** Whether there is a NOSPACE alarm. */
  readonly isAlarmed: boolean;
  /** Whether history is being removed: the bytes in use follow with the next commit. */
  readonly isCompacting: boolean;
}

/** Share of the quota that must be history before its removal is advised. */
const worthwhile = 0.02;

/** How full the store is. */
export interface SpaceReport {
  readonly pressure: QuotaPressure;
  readonly inUseBytes: number;
  /** 0: no limit. */
  readonly quotaBytes: number;
  /**
   * The command that makes room, or ends the alarm when there is some; empty where none helps or
   * none is needed.
   */
  readonly run: string;
}

export class SpaceWatch {
  readonly #options: SpaceWatchOptions;
  readonly #gauge: Gauge;
  #pressure: QuotaPressure = 'none';
  /** As warned of. */
  #level = 0;
  #report: SpaceReport;

  constructor(options: SpaceWatchOptions) {
    this.#options = options;
    this.#gauge = options.meter.gauge({
      name: 'quorate_quota_pressure',
      help: 'Quota usage level: 0 below 80%, 1 from 80%, 2 from 90%, 3 when the quota is exhausted.',
    });
    this.#gauge.set(0);
    this.#report = { pressure: 'none', inUseBytes: 0, quotaBytes: options.quota.limitBytes, run: '' };
  }

  /** As at the last look. */
  get report(): SpaceReport {
    return this.#report;
  }

  /** Looks at the store; cheap enough for every tick. */
  check(facts: StoreFacts): void {
    const { quota } = this.#options;
    const { inUseBytes } = facts;
    const pressure = quota.pressure(inUseBytes);
    if (pressure !== this.#pressure) this.#gauge.set(levels[pressure]);
    this.#pressure = pressure;
    const run = pressure === 'none' ? this.#disarmFor(facts) : this.#commandFor(facts);
    this.#report = { pressure, inUseBytes, quotaBytes: quota.limitBytes, run };
    if (facts.isCompacting) return;
    const level = this.#levelOf(facts);
    if (level > this.#level) this.#warn(level, facts);
    this.#level = level;
  }

  #disarmFor({ isAlarmed }: StoreFacts): string {
    return isAlarmed ? this.#options.advice.disarm : '';
  }

  #levelOf({ inUseBytes, historyBytes }: StoreFacts): number {
    const { compactsForRoom, quota } = this.#options;
    if (compactsForRoom) return levels[quota.pressure(inUseBytes - historyBytes)];
    const level = levels[quota.pressure(inUseBytes)];
    const isHistory = inUseBytes >= historyFraction * quota.limitBytes && historyBytes > inUseBytes / 2;
    return level === 0 && isHistory && quota.limitBytes > 0 ? historyLevel : level;
  }

  /** Empty when keys fill the store: then compaction makes no room, and only their owner can. */
  #commandFor({ historyBytes, revision, isAlarmed }: StoreFacts): string {
    const { advice, compactsForRoom, quota } = this.#options;
    if (compactsForRoom) return '';
    return historyBytes < worthwhile * quota.limitBytes ? '' : advice.compact(revision, isAlarmed);
  }

  #warn(level: number, facts: StoreFacts): void {
    const { inUseBytes, historyBytes } = facts;
    const { advice, logger, quota } = this.#options;
    const run = this.#commandFor(facts);
    const quotaBytes = quota.limitBytes;
    const share = `${Math.floor((100 * inUseBytes) / quotaBytes)} %`;
    const sizes = { share, inUseBytes, historyBytes, quotaBytes };
    if (run === '') {
      logger.warn(`store is running out of space: delete keys or raise ${advice.quota}`, sizes);
      return;
    }
    const what =
      level === historyLevel
        ? `most of the store is uncompacted history: compact it, or use ${advice.automatic}`
        : `store is running out of space: compact the history, then delete keys or raise ${advice.quota}`;
    logger.warn(what, { ...sizes, run });
  }
}
