/**
 * Rejects new jobs while the store is nearly full, so that workers keep the space they need to
 * record their progress.
 *
 * The reserve is 10% of the quota, or the size of the backlog if that is smaller. History counts as
 * free space: a member compacts only when writes reach it, so a guard that counted history would
 * block the queue forever. A server that does not report its live data gets no reserve.
 */
import { sleep } from '@quorate/base';
import { ClosedError, KvError, type ValueSpace } from '@quorate/client';
import { isTransient, KeyServices } from '@quorate/client/internal';
import type { QueueKeys } from './keys.ts';

/** One measurement of the store's size. */
export interface Usage {
  readonly freeBytes: number;
  readonly reserveBytes: number;
  /** The free space below which the store counts as nearly full for completed jobs. */
  readonly crowdedBytes: number;
  /** True if the limit follows the free space of a disk, which other programs can take. */
  readonly isDiskBound?: boolean;
  /** True if `freeBytes` includes the space that history takes. */
  readonly isLive: boolean;
  /** Read on first use, which happens only near the quota. */
  backlogBytes?: Promise<number>;
}

const reserveFraction = 0.1;
/** A disk's limit already leaves up to 25% of the volume free, so completed jobs may come closer to it. */
const diskCrowdedFraction = 0.02;
const usageAgeMaxMs = 1_000;
/** How long a write can take to show in the size that a member reports. */
const reportingLagMs = 250;
/** Pessimistic estimates of what the store adds to the bytes of a job. */
const amplification = 2;
const jobOverheadBytes = 512;
/** The number of records from which the average size of a job is estimated. */
const sampleSize = 8;
const unlimited: Usage = { freeBytes: Number.POSITIVE_INFINITY, reserveBytes: 0, crowdedBytes: 0, isLive: false };

export class SpaceGuard {
  readonly #db: ValueSpace;
  readonly #keys: QueueKeys;
  #usage: Promise<Usage> | undefined;
  #measuredMs = 0;
  /** Bytes admitted since the last measurement, and shortly before it. */
  #admittedBytes = 0;
  #earlierBytes = 0;

  constructor(db: ValueSpace, keys: QueueKeys) {
    this.#db = db;
    this.#keys = keys;
  }

  /** Rejects with KvError `noSpace` if these jobs would use the workers' reserve. */
  async admit(jobCount: number, putBytes: number): Promise<void> {
    const costBytes = costOf(jobCount, putBytes);
    const ageMs = this.#db.clock.nowMs() - this.#measuredMs;
    if (this.#usage === undefined || ageMs > usageAgeMaxMs) this.#measure(ageMs < 2 * usageAgeMaxMs);
    const unreportedBytes = this.#admittedBytes + this.#earlierBytes;
    this.#admittedBytes += costBytes;
    if (await this.#fits(costBytes, unreportedBytes)) return;
    // Only a fresh measurement justifies a rejection.
    if (unreportedBytes > 0) await sleep(this.#db.clock, reportingLagMs);
    this.#measure(false);
    if (await this.#fits(costBytes, 0)) {
      this.#admittedBytes += costBytes;
      return;
    }
    const cause = new Error(
      `the store's quota or disk is almost full, and the remaining space is reserved for the workers of queue ${this.#keys.name}`,
    );
    throw new KvError('noSpace', { cause });
  }

  async #fits(costBytes: number, unreportedBytes: number): Promise<boolean> {
    try {
      const usage = await this.#usage!;
      const leftBytes = usage.freeBytes - unreportedBytes - costBytes;
      if (leftBytes >= usage.reserveBytes) return true;
      // Without the size of the live data, only an outdated measurement is a reason to wait.
      if (!usage.isLive && unreportedBytes === 0) return usage.freeBytes > 0;
      usage.backlogBytes ??= estimateBytes(this.#db, this.#keys.list('job'));
      const backlogBytes = (await usage.backlogBytes) + unreportedBytes;
      return backlogBytes === 0 || leftBytes >= backlogBytes;
    } catch (error) {
      this.#measuredMs = Number.NEGATIVE_INFINITY;
      throw error;
    }
  }

  #measure(hasRecentWrites: boolean): void {
    this.#usage = readUsage(this.#db);
    this.#measuredMs = this.#db.clock.nowMs();
    this.#earlierBytes = hasRecentWrites ? this.#admittedBytes : 0;
    this.#admittedBytes = 0;
  }
}

export async function readUsage(db: ValueSpace): Promise<Usage> {
  if (!(db instanceof KeyServices)) return unlimited;
  try {
    const { dbSizeDiskLimit, dbSizeInUse, dbSizeLive, dbSizeQuota, errors } = await db.memberStatus();
    const isLive = dbSizeLive !== undefined;
    // etcd applies neither its quota nor its alarm to the nested transactions that add jobs.
    if (!isLive && errors.some((text) => text.includes('NOSPACE'))) return { ...unlimited, freeBytes: 0 };
    const limitBytes = dbSizeDiskLimit ?? dbSizeQuota;
    // etcd reports its quota since version 3.6.
    if (limitBytes <= 0) return unlimited;
    const freeBytes = limitBytes - (dbSizeLive ?? dbSizeInUse);
    const isDiskBound = dbSizeDiskLimit !== undefined;
    const crowdedBytes = limitBytes * (isDiskBound ? diskCrowdedFraction : reserveFraction);
    return { freeBytes, reserveBytes: limitBytes * reserveFraction, crowdedBytes, isDiskBound, isLive };
  } catch (error) {
    if (isTransient(error) || error instanceof ClosedError) throw error;
    // Some versions of etcd report their status only to root.
    return unlimited;
  }
}

/** Estimates the space of the records under a prefix, from a sample at one end. */
export async function estimateBytes(db: ValueSpace, prefix: string, order?: 'DESCEND'): Promise<number> {
  const range = {
    prefix: true,
    limit: sampleSize,
    serializable: true,
    ...(order && { sortBy: 'KEY' as const, order }),
  };
  const { count, kvs } = await db.kv.get(prefix, range);
  const sampleBytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  return count === 0 ? 0 : costOf(count, (count * sampleBytes) / kvs.length);
}

function costOf(jobCount: number, putBytes: number): number {
  return putBytes * amplification + jobCount * jobOverheadBytes;
}
