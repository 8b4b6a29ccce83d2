/**
 * TTL limits and checkpoint intervals for leases. A TTL above the maximum is rejected, and one
 * below the minimum is raised to it.
 */

/** Maximum lease TTL in seconds (etcd: MaxLeaseTTL). */
export const leaseTtlMax = 9_000_000_000;

/**
 * Leases with a TTL above this many seconds are long, and are checkpointed under a stable leader
 * too (etcd: leaseCheckpointInterval).
 */
export const checkpointTtlMin = 300;

/**
 * Delay from a long lease's grant or last renewal to its first checkpoint. A leader change extends
 * such a lease by at most this delay plus an election timeout.
 */
export const checkpointAfterMs = 10_000;

/**
 * Interval between checkpoints of a lease that is not renewed. Checkpoints after the first only
 * matter after a restart.
 */
export const checkpointAgainMs = 300_000;

/**
 * Maximum lease expiries per second after a leader change, below what an idle cluster can revoke.
 */
export const promotedPerSecond = 3_000;

/**
 * Returns the minimum TTL in seconds: 1.5 election timeouts, so that a lease can survive a
 * failover.
 */
export function minimumTtl(electionMs: number): number {
  return Math.ceil((3 * electionMs) / 2 / 1000);
}

/** The result of a renewal. */
export type Renewal =
  /** The lease was reset to `ttl` seconds. */
  | { readonly is: 'renewed'; readonly ttl: number }
  | { readonly is: 'unknown' }
  /** The lease has expired and its revocation is pending. Retry once that is settled. */
  | { readonly is: 'expired' }
  /**
   * The lease has a checkpoint, which must be cleared first, or the next leader would use its
   * shorter TTL.
   */
  | { readonly is: 'checkpointed' }
  /** The lease has a deadline, which the next leader would enforce despite a renewal. */
  | { readonly is: 'fixed' }
  /** This member is not the primary. */
  | { readonly is: 'notPrimary' };
