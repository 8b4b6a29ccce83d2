/** Warns when WAL writes are slow. */
import type { Problem } from '@quorate/base';
import type { WriteStats } from '@quorate/wal';

/** A warning needs at least 5 slow writes that make up at least 10% of all writes. */
const slowMin = 5;
const slowShare = 0.1;
/** As in etcd, a single write that takes longer than this triggers a warning. */
const verySlowMs = 1_000;

const advice =
  "look for other processes that write to this disk, and for work that fills libuv's thread pool in this one; if the disk stays slow, move --wal-dir or replace this member";

export interface DiskLatency {
  readonly latency: WriteStats;
  /** Elapsed time of the write in progress. */
  readonly hangsMs: number;
  /** Whether the whole process stalled recently, which also delays individual writes. */
  readonly wasPaused: boolean;
  /** Number of brief process stalls. Each may have inflated the measured latency of one write. */
  readonly delays: number;
  /** Only the leader's disk delays every write; a single slow follower delays none. */
  readonly isLeader: boolean;
}

/**
 * Returns the disk problem, if any. While the measurements are inconclusive, keeps the previous
 * problem, `before`, with updated figures.
 */
export function slowDisk(
  { latency, hangsMs, wasPaused, delays, isLeader }: DiskLatency,
  before?: Problem,
): Problem | undefined {
  const { writes, tookMs } = latency;
  const slow = Math.max(0, latency.slow - delays);
  const longestMs = Math.round(Math.max(latency.longestMs, hangsMs));
  const averageMs = Math.round(tookMs / Math.max(writes, 1));
  const facts = { slowWrites: slow, writes, averageMs, longestMs, advice };
  if (hangsMs > 10 * verySlowMs && !wasPaused) {
    return { level: 'error', message: 'the WAL disk is stalled: a write is not completing', facts };
  }
  const isMany = (count: number): boolean => count >= slowMin && count >= slowShare * writes;
  if (isMany(slow) || (longestMs > verySlowMs && !wasPaused)) {
    const message = `the WAL disk is slow${isLeader ? ', which delays every write' : ''}`;
    return { level: 'warn', message, facts };
  }
  const isUncertain = isMany(latency.slow) || longestMs > verySlowMs;
  return isUncertain && before !== undefined ? { ...before, facts: { ...facts, slowWrites: latency.slow } } : undefined;
}
