/**
 * Warns about clock skew between members. kvd does not depend on synchronized clocks, but
 * certificates, signed tokens and log correlation do.
 */
import type { Problem } from '@quorate/base';

/** The clock of another member. */
export interface OtherClock {
  readonly name: string;
  /** How far the peer's clock is ahead of the local clock. */
  readonly aheadMs: number;
}

/** Maximum tolerated clock skew, as in etcd. */
const limitMs = 1_000;

export function clockDifference(known: readonly OtherClock[]): Problem | undefined {
  const far = known.filter(({ aheadMs }) => Math.abs(aheadMs) > limitMs).sort((a, b) => a.aheadMs - b.aheadMs);
  const middle = far[Math.floor(far.length / 2)];
  if (middle === undefined) return undefined;
  const names = far.map(({ name }) => name).join(', ');
  // If most peers differ, the local clock is the outlier.
  if (known.length > 1 && far.length > known.length / 2) {
    const advice = 'check time synchronization on this host';
    const facts = { aheadSeconds: seconds(-middle.aheadMs), others: names, advice };
    return { level: 'warn', message: 'the clock of this host differs from those of the other members', facts };
  }
  const advice = 'check time synchronization on that host';
  const facts = { member: names, aheadSeconds: seconds(middle.aheadMs), advice };
  return { level: 'warn', message: 'the clock of another member differs from that of this host', facts };
}

function seconds(ms: number): number {
  return Math.round(ms / 100) / 10;
}
