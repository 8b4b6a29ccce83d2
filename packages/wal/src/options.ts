/** WAL options and their defaults. */
import type { Clock, CrashPoints, Disk, FatalError, Logger, Meter, Random } from '@quorate/base';

/**
 * Default segment size in bytes, one eighth of etcd's. Segments are small because startup reads the
 * oldest one in full and rewrites the newest, and every member keeps one preallocated.
 */
export const segmentSizeDefault: number = 8 * 1024 * 1024;

/**
 * Identifies the owner of a log. The incarnation is random per data directory, so a wiped member
 * can be told apart from its former self.
 */
export interface WalMetadata {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly incarnation: bigint;
}

/** Options for reading a log. */
export interface WalLocation {
  readonly disk: Disk;
  readonly directory: string;
  readonly logger: Logger;
}

export interface WalOptions extends WalLocation {
  readonly clock: Clock;
  /** Source of segment salts. */
  readonly random: Random;
  readonly meter: Meter;
  readonly crash: CrashPoints;
  /** Defaults to {@link segmentSizeDefault}. A larger append gets a segment sized to fit it. */
  readonly segmentSizeBytes?: number;
  /**
   * Called once when the log fails permanently. Pending sync() calls are rejected as well; this
   * callback covers failures that no caller is waiting on.
   */
  readonly onFailure?: (error: FatalError) => void;
}

/** Bounds known to the caller that constrain recovery. */
export interface WalRecoveryBounds {
  /**
   * An index known to be committed, normally the store's consistent index. A log that ends before
   * it has lost acknowledged entries and is rejected. Default 0.
   */
  readonly committedAtLeast?: number;
  /**
   * Snapshot marks above this index are ignored, as if their snapshots were lost. Default: no
   * limit.
   */
  readonly snapshotAtMost?: number;
}
