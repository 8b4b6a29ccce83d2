/**
 * Decides when an entry has expired. Its lease cannot, because a lease expires late, and does not
 * count downtime on etcd. See docs/internals/expiry.md.
 */
import type { Clock } from '@quorate/base';

/** Returns true from the deadline on, which is a Unix time. An entry without one lasts as long as its key. */
export function isExpired(clock: Clock, deadlineMs: number | undefined): boolean {
  return deadlineMs !== undefined && clock.wallMs() >= deadlineMs;
}
