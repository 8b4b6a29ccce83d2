/** Derives the deadlines of a command from the expiry of its lease. */
import type { Clock } from '@quorate/base';
import type { LeaseLimits } from '../guard/protocol.ts';

type Clocks = Readonly<Record<'client' | 'host', Pick<Clock, 'nowMs'>>>;

/**
 * Stopping starts with 25% of the lease left, and the remaining processes are killed at 10%.
 * `deadlineMs` is on the client's clock, and the result is on the host's.
 */
export function leaseLimits(deadlineMs: number, ttlMs: number, { client, host }: Clocks): LeaseLimits {
  // The clocks are read in this order so that a pause between them cannot extend the deadline.
  const nowMs = host.nowMs();
  const leftMs = deadlineMs - client.nowMs();
  const endsAtMs = nowMs + leftMs;
  // Right after a failover delay was increased, the current lease may still have the old TTL.
  const wholeMs = Math.min(ttlMs, leftMs * 1.5);
  return { stopAtMs: endsAtMs - wholeMs / 4, killAtMs: endsAtMs - wholeMs / 10, endsAtMs };
}
