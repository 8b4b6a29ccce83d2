/**
 * Checks that a lock had one holder at a time, and that leases expired neither early nor far too
 * late.
 */
import type { Caller } from './calls.ts';

/** A revision range in which a client definitely held a lock. */
export interface LockHold {
  readonly by: Caller;
  /** From the revision that acquired the lock to that of the last write made under it. */
  readonly fromRevision: number;
  readonly toRevision: number;
}

/** Checks that no two holds of a lock share a revision. */
export function checkLocks(holds: readonly LockHold[]): string[] {
  const problems: string[] = [];
  let last: LockHold | undefined;
  for (const hold of [...holds].sort((a, b) => a.fromRevision - b.fromRevision)) {
    if (last !== undefined && hold.fromRevision <= last.toRevision)
      problems.push(`two clients held one lock: ${nameOf(last)}, and ${nameOf(hold)}`);
    if (last === undefined || hold.toRevision > last.toRevision) last = hold;
  }
  return problems;
}

function nameOf({ by, fromRevision, toRevision }: LockHold): string {
  return `client ${by.client} through ${by.endpoint} from revision ${fromRevision} to ${toRevision}`;
}

/** Invocation and response time of a call. */
export interface Span {
  readonly invokeMs: number;
  readonly returnMs: number;
}

/** The observed history of a lease with one key, which was written after the grant. */
export interface LeaseHistory {
  readonly by: Caller;
  readonly ttlMs: number;
  /** The grant and all acknowledged renewals, in order. */
  readonly renewals: readonly Span[];
  /** Set if the owner revoked the lease. */
  readonly revoked: Span | undefined;
  /**
   * Linearizable reads of the key after it was written, each with the raft term of its response.
   */
  readonly reads: readonly (Span & { readonly isThere: boolean; readonly term: number })[];
  /** Raft term of the response to the write. */
  readonly term: number;
}

/** How long a lease may outlive its TTL while the leader does not change. */
const expiryGraceMs = 10_000;
/** At most this much of the time between two reads counts, since the cluster may have stalled. */
const pauseMaxMs = 1_000;

/** Checks that each key lives at least as long as its lease, and not much longer. */
export function checkLeases(leases: readonly LeaseHistory[]): string[] {
  return leases.flatMap((lease) => {
    const { by, ttlMs, renewals, revoked, reads, term } = lease;
    const name = `a lease of client ${by.client} through ${by.endpoint} with a TTL of ${ttlMs} ms`;
    const renewed = renewals.at(-1)!;
    const early = reads.find((read) => !read.isThere && revoked === undefined && livesIn(read, lease));
    if (early !== undefined) {
      const sinceMs = Math.round(early.returnMs - renewals.findLast((one) => one.returnMs <= early.invokeMs)!.invokeMs);
      return [`${name}: its key was gone ${sinceMs} ms after it had been renewed`];
    }
    const afterRevoke = reads.find((read) => read.isThere && revoked !== undefined && read.invokeMs > revoked.returnMs);
    if (afterRevoke !== undefined) return [`${name}: its key was still there after it had been revoked`];
    const own = reads.filter((read) => read.term === term && read.invokeMs >= renewed.returnMs);
    if (own.at(-1)?.isThere !== true || runningMs(renewed, own) <= ttlMs + expiryGraceMs) return [];
    const sinceMs = Math.round(own.at(-1)!.invokeMs - renewed.returnMs);
    return [`${name}: its key was still there ${sinceMs} ms after the last renewal`];
  });
}

/**
 * Returns how long the cluster was demonstrably running. While it is paused, it cannot expire
 * leases.
 */
function runningMs(since: Span, reads: readonly Span[]): number {
  let lastMs = since.returnMs;
  let sumMs = 0;
  for (const { returnMs } of reads) {
    sumMs += Math.min(returnMs - lastMs, pauseMaxMs);
    lastMs = returnMs;
  }
  return sumMs;
}

/** Whether some renewal guarantees that the lease is alive throughout the read. */
function livesIn(read: Span, { renewals, ttlMs }: LeaseHistory): boolean {
  return renewals.some(({ invokeMs, returnMs }) => returnMs <= read.invokeMs && read.returnMs < invokeMs + ttlMs);
}
