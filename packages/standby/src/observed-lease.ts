/**
 * A standby's observations of an active member's lease, from which it can tell whether the lease
 * had really run out when the role's key disappears. An etcd leader that resumes after a pause can
 * revoke leases that were renewed with its successor, while their holders are still active.
 *
 * If a lease was observed in its last second, its holder has stopped one second later, unless it
 * rewrites the role's key. A holder does not rely on such a late renewal without that write. Pure.
 */

/** A LeaseTimeToLive response. */
export interface LeaseResponse {
  readonly receivedMs: number;
  /** Remaining seconds, rounded down; negative if the lease does not exist. */
  readonly ttl: number;
  readonly grantedTTL: number;
}

const lastSecondMs = 1_000;
/** Within this time of its expiry, a lease is polled at the minimum interval. */
const nearEndMs = 1_500;
/** Minimum polling interval. A failover can lag the lease expiry by this much. */
const pauseMinMs = 200;

/**
 * Checks whether standbys may have observed the last second of a lease that ends at `deadlineMs`.
 */
export function isInLastSecond(deadlineMs: number, nowMs: number): boolean {
  return nowMs > deadlineMs - lastSecondMs;
}

/** Observations since the last write to a role's key, which invalidates all earlier ones. */
export class ObservedLease {
  /** When to poll the lease next. */
  nextMs: number = Number.NEGATIVE_INFINITY;
  /** The TTL that a renewal grants. */
  ttlMs: number;
  /** When the lease was first observed in its last second. */
  #endingMs: number | undefined;
  /** Requires two responses, because one may come from a paused leader with stale state. */
  #isEndingSure = false;

  /** `ttlMs` is assumed until the first response. */
  constructor(ttlMs: number) {
    this.ttlMs = ttlMs;
  }

  observe({ receivedMs, ttl, grantedTTL }: LeaseResponse): void {
    this.nextMs = receivedMs + Math.max(ttl * 1_000 - nearEndMs, pauseMinMs);
    if (ttl < 0) return;
    this.ttlMs = grantedTTL * 1_000;
    this.#isEndingSure = ttl === 0 && this.#endingMs !== undefined;
    this.#endingMs = ttl === 0 ? (this.#endingMs ?? receivedMs) : undefined;
  }

  /** Returns how long the holder may remain active if its keys disappear at `nowMs`. */
  graceMs(nowMs: number): number {
    return this.#isEndingSure ? Math.max(this.#endingMs! + lastSecondMs - nowMs, 0) : this.ttlMs;
  }
}
