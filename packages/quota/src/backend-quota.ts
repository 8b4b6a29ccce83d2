/**
 * The space quota (`--quota-backend-bytes`): estimates the cost of each request and checks whether
 * it fits. The check runs once, on the receiving member, before the request is proposed. A request
 * that does not fit raises the NOSPACE alarm through the log, and from then on only the replicated
 * alarm matters. A write that fails with `noSpace` is therefore never applied. (etcd also checks
 * each member's file size at apply time, and executes the write despite returning an error.)
 *
 * Sizes are bytes in use: pages that compaction empties do not count, but partly empty pages and
 * staged writes do. etcd measures the file size, so it only regains space through defragmentation.
 * The tombstones that a compaction retains at its own revision do not count either.
 */
import type { Logger, Meter } from '@quorate/base';
import type { PutRequest, RequestOp, TxnRequest } from '@quorate/proto';
import type { DiskBudget } from './disk-budget.ts';

/** Default quota: 2 GiB. */
export const defaultQuotaBytes: number = 2 * 1024 ** 3;
/** Recommended maximum quota: 8 GiB. A larger value is accepted with a warning. */
export const recommendedQuotaBytesMax: number = 8 * 1024 ** 3;

/** Record overhead charged for a put in addition to its key and value. */
const putOverheadBytes = 256;

/** Cost of granting a lease. */
export const leaseGrantCost = 64;

/** Cost of a put in bytes. */
export function putCost(put: PutRequest): number {
  return putOverheadBytes + put.key.length + put.value.length;
}

/**
 * Returns the cost of a transaction: the puts of its more expensive branch, including nested
 * transactions.
 */
export function txnCost(txn: TxnRequest): number {
  return Math.max(branchCost(txn.success), branchCost(txn.failure));
}

/** How close the store is to its quota. */
export type QuotaPressure = 'none' | 'high' | 'critical' | 'exceeded';

/** Fractions of the quota at which {@link SpaceLimit.pressure} becomes `high` and `critical`. */
export const pressureFractions = { high: 0.8, critical: 0.9 } as const;

/** Fraction of the quota up to which {@link SpaceLimit.hasHeadroom} is true. */
const headroomFraction = 0.95;

export interface QuotaOptions {
  /** `--quota-backend-bytes`: 0 means 2 GiB, negative means no limit. */
  readonly limitBytes: number;
  readonly logger: Logger;
  readonly meter: Meter;
}

/** The fraction of a disk's limit from which it takes the place of the quota. */
const diskFraction = 1 / 3;

/** A limit on the bytes that a store has in use, and how close the store is to it. */
export abstract class SpaceLimit {
  /** The limit, or 0 if there is none. */
  abstract get limitBytes(): number;
  /** The configured quota, or 0 if it is disabled. */
  abstract get quotaBytes(): number;
  /** Whether the limit currently comes from the disk's free space, instead of from the quota. */
  abstract get isDiskBound(): boolean;
  /** The disk's limit for the status, if it applies. It is one byte if not even an emptied store could write. */
  abstract get diskLimitBytes(): number | undefined;

  /**
   * Returns whether a request of `cost` bytes fits, given `sizeBytes` used and staged. Zero-cost
   * requests always fit.
   */
  allows(cost: number, sizeBytes: number): boolean {
    return cost === 0 || this.limitBytes === 0 || sizeBytes + cost < this.limitBytes;
  }

  /**
   * Returns whether at least 5% of the quota is free, which is enough to consider a space shortage
   * resolved and not imminent.
   */
  hasHeadroom(sizeBytes: number): boolean {
    return this.limitBytes === 0 || sizeBytes <= headroomFraction * this.limitBytes;
  }

  /**
   * Classifies how close `sizeBytes` is to the limit, so that health checks and metrics can warn
   * before writes are rejected.
   */
  pressure(sizeBytes: number): QuotaPressure {
    if (this.limitBytes === 0) return 'none';
    const fraction = sizeBytes / this.limitBytes;
    if (fraction >= 1) return 'exceeded';
    if (fraction >= pressureFractions.critical) return 'critical';
    return fraction >= pressureFractions.high ? 'high' : 'none';
  }

  /**
   * Returns the part of `sizeBytes` that no compaction would free, for clients that apply
   * backpressure. Without pressure it is undefined, which keeps the status identical to etcd's.
   */
  liveBytes(
    sizeBytes: number,
    { historyBytes, isFreeingSpace }: { readonly historyBytes: number; readonly isFreeingSpace: boolean },
  ): number | undefined {
    if (this.pressure(sizeBytes) === 'none') return undefined;
    // How much a running compaction or defragmentation frees is unknown until it finishes.
    return isFreeingSpace ? 0 : Math.max(sizeBytes - historyBytes, 0);
  }
}

/** The space quota of one member. */
export class Quota extends SpaceLimit {
  /** The effective quota, or 0 if it is disabled. */
  readonly limitBytes: number;
  readonly isDiskBound = false;
  readonly diskLimitBytes: undefined = undefined;

  /** Logs the limit, with a warning if it is disabled or above the recommended maximum. */
  constructor({ limitBytes, logger, meter }: QuotaOptions) {
    super();
    this.limitBytes = limitBytes < 0 ? 0 : limitBytes === 0 ? defaultQuotaBytes : limitBytes;
    if (limitBytes < 0) {
      logger.warn('space quota is disabled');
    } else if (limitBytes > recommendedQuotaBytesMax) {
      logger.warn('space quota is above the recommended maximum', { limitBytes, recommendedQuotaBytesMax });
    } else {
      logger.info('space quota', { limitBytes: this.limitBytes });
    }
    const help = 'Space quota in bytes; negative if disabled.';
    meter.gauge({ name: 'etcd_server_quota_backend_bytes', help }).set(limitBytes < 0 ? limitBytes : this.limitBytes);
  }

  get quotaBytes(): number {
    return this.limitBytes;
  }
}

/** Provides the current budget of a disk. */
export interface DiskAllowance {
  readonly budget: DiskBudget;
}

/** The quota, or the disk's limit if that is lower and the store's file has reached a third of it. */
export class QuotaOnDisk extends SpaceLimit {
  readonly #quota: Quota;
  readonly #disk: DiskAllowance;

  constructor(quota: Quota, disk: DiskAllowance) {
    super();
    this.#quota = quota;
    this.#disk = disk;
  }

  get limitBytes(): number {
    return (this.isDiskBound ? this.#disk.budget : this.#quota).limitBytes;
  }

  get quotaBytes(): number {
    return this.#quota.limitBytes;
  }

  get isDiskBound(): boolean {
    const { limitBytes, usage } = this.#disk.budget;
    const { quotaBytes } = this;
    return (quotaBytes === 0 || limitBytes < quotaBytes) && usage.fileBytes >= diskFraction * limitBytes;
  }

  get diskLimitBytes(): number | undefined {
    if (!this.isDiskBound) return undefined;
    const { canShrinkToFit, limitBytes } = this.#disk.budget;
    return canShrinkToFit ? limitBytes : 1;
  }
}

function branchCost(ops: readonly RequestOp[]): number {
  let cost = 0;
  for (const op of ops) {
    if (op.requestPut !== undefined) cost += putCost(op.requestPut);
    else if (op.requestTxn !== undefined) cost += txnCost(op.requestTxn);
  }
  return cost;
}
