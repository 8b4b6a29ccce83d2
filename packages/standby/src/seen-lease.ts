/**
 * What a member on standby has seen of an active one's lease: enough to tell, when the role's key
 * vanishes, whether its time was up. An etcd that led, stood still and goes on ends leases that
 * were renewed with its successor, whose holders are still active.
 *
 * A holder whose lease was seen in its last second is gone a second later, unless it writes the
 * role's key again: without that it does not count on a renewal that came so late. Pure.
 */

/** What the store said of a lease. */
export interface LeaseAnswer {
  readonly answeredMs: number;
  /** Whole seconds that were left, rounded down; negative when there is no such lease. */
  readonly ttl: number;
  readonly grantedTTL: number;
}

const lastSecondMs = 1_000;
/** From so long before its end on, a lease is asked for after the shortest pause. */
const nearEndMs = 1_500;
/** A take-over comes up to so much later than the end of a lease. */
const pauseMinMs = 200;

/** Whether others may have seen the last second of a lease that was to end at `deadlineMs`. */
export function isInLastSecond(deadlineMs: number, nowMs: number): boolean {
  return nowMs > deadlineMs - lastSecondMs;
}

/** Of one write of a role's key: what was seen before that says nothing any more. */
export class SeenLease {
  /** When the store is to be asked for it again. */
  nextMs: number = Number.NEGATIVE_INFINITY;
  /** For how long a renewal lets it live. */
  ttlMs: number;
  /** Since when it is seen to be in its last second. */
  #endingMs: number | undefined;
  /** One answer may be that of a leader that stood still, and does not know better yet. */
  #isEndingSure = false;

  /** `ttlMs` is assumed until the store tells. */
  constructor(ttlMs: number) {
    this.ttlMs = ttlMs;
  }

  answered({ answeredMs, ttl, grantedTTL }: LeaseAnswer): void {
    this.nextMs = answeredMs + Math.max(ttl * 1_000 - nearEndMs, pauseMinMs);
    if (ttl < 0) return;
    this.ttlMs = grantedTTL * 1_000;
    this.#isEndingSure = ttl === 0 && this.#endingMs !== undefined;
    this.#endingMs = ttl === 0 ? (this.#endingMs ?? answeredMs) : undefined;
  }

  /** For how long its holder may still be active when its keys vanish at `nowMs`. */
  graceMs(nowMs: number): number {
    return this.#isEndingSure ? Math.max(this.#endingMs! + lastSecondMs - nowMs, 0) : this.ttlMs;
  }
}
