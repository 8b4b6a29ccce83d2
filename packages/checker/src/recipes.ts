/**
 * Checks that a lock had one holder at a time, and that leases ended neither early nor much too
 * late.
 */
import type { Caller } from './calls.ts';

/** A time for which somebody held a lock for sure. */
export interface Hold {
  readonly by: Caller;
  /** Of the answer that gave the lock, and of the last write made under it. */
  readonly fromRevision: number;
  readonly toRevision: number;
}

/** Two holds of one lock must not have a revision in common. */
export function checkLocks(holds: readonly Hold[]): string[] {
  const problems: string[] = [];
  let last: Hold | undefined;
  for (const hold of [...holds].sort((a, b) => a.fromRevision - b.fromRevision)) {
    if (last !== undefined && hold.fromRevision <= last.toRevision)
      problems.push(`two clients held one lock: ${nameOf(last)}, and ${nameOf(hold)}`);
    if (last === undefined || hold.toRevision > last.toRevision) last = hold;
  }
  return problems;
}

function nameOf({ by, fromRevision, toRevision }: Hold): string {
  return `client ${by.client} through ${by.endpoint} from revision ${fromRevision} to ${toRevision}`;
}

/** When a call was made and answered. */
export interface Span {
  readonly invokeMs: number;
  readonly returnMs: number;
}

/** The life of a lease with one key, which was written after the grant. */
export interface LeaseLife {
  readonly by: Caller;
  readonly ttlMs: number;
  /** The grant and all renewals that were answered, in order. */
  readonly renewals: readonly Span[];
  /** Set when its owner ended it. */
  readonly revoked: Span | undefined;
  /** Linearizable reads of the key after it was written; `term` is that of the answer. */
  readonly reads: readonly (Span & { readonly isThere: boolean; readonly term: number })[];
  /** Of the answer to the write. */
  readonly term: number;
}

/** A lease that was not renewed may live so much longer while the leader stays. */
const overtimeMs = 10_000;
/** Between two reads, the cluster may have stood still for all but this time. */
const pauseMaxMs = 1_000;

/** A key lives as long as its lease: not shorter, and not much longer. */
export function checkLeases(lives: readonly LeaseLife[]): string[] {
  return lives.flatMap((life) => {
    const { by, ttlMs, renewals, revoked, reads, term } = life;
    const name = `a lease of client ${by.client} through ${by.endpoint}, ${ttlMs} ms long`;
    const renewed = renewals.at(-1)!;
    const early = reads.find((read) => !read.isThere && revoked === undefined && livesIn(read, life));
    if (early !== undefined) {
      const sinceMs = Math.round(early.returnMs - renewals.findLast((one) => one.returnMs <= early.invokeMs)!.invokeMs);
      return [`${name}: its key was gone ${sinceMs} ms after it had been renewed`];
    }
    const undead = reads.find((read) => read.isThere && revoked !== undefined && read.invokeMs > revoked.returnMs);
    if (undead !== undefined) return [`${name}: its key was still there after it had been revoked`];
    const own = reads.filter((read) => read.term === term && read.invokeMs >= renewed.returnMs);
    if (own.at(-1)?.isThere !== true || awakeMs(renewed, own) <= ttlMs + overtimeMs) return [];
    const sinceMs = Math.round(own.at(-1)!.invokeMs - renewed.returnMs);
    return [`${name}: its key was still there ${sinceMs} ms after the last renewal`];
  });
}

/**
 * For how long the cluster is known to have been at work: one that was stopped for a minute did not
 * have that minute to end a lease.
 */
function awakeMs(since: Span, reads: readonly Span[]): number {
  let lastMs = since.returnMs;
  let sumMs = 0;
  for (const { returnMs } of reads) {
    sumMs += Math.min(returnMs - lastMs, pauseMaxMs);
    lastMs = returnMs;
  }
  return sumMs;
}

/** Whether some renewal keeps the lease alive for all of the read. */
function livesIn(read: Span, { renewals, ttlMs }: LeaseLife): boolean {
  return renewals.some(({ invokeMs, returnMs }) => returnMs <= read.invokeMs && read.returnMs < invokeMs + ttlMs);
}
