/** Warns of a slow disk: when writes of the log take long. */
import type { Problem } from '@quorate/base';
import type { Pace } from '@quorate/wal';

/** One write may always be slow; of many, a tenth. */
const slowMin = 5;
const slowShare = 0.1;
/** A write that takes so many milliseconds is worth a word by itself, as in etcd. */
const verySlowMs = 1_000;

const advice =
  'look for other processes that write to this disk; if it stays slow, move --wal-dir or replace this member';

export interface DiskPace {
  readonly pace: Pace;
  /** How long the write under way has taken. */
  readonly hangsMs: number;
  /** The whole process stood still lately, and single writes with it. */
  readonly wasPaused: boolean;
  /**
   * How often the process could not run for a moment: the end of one write was seen late each time.
   */
  readonly delays: number;
  /** Nobody waits for the disk of one slow follower. */
  readonly isLeader: boolean;
}

/**
 * `before`, what was said last, stands as long as nothing can be said of the disk, with the figures
 * of now.
 */
export function slowDisk(
  { pace, hangsMs, wasPaused, delays, isLeader }: DiskPace,
  before?: Problem,
): Problem | undefined {
  const { writes, tookMs } = pace;
  const slow = Math.max(0, pace.slow - delays);
  const longestMs = Math.round(Math.max(pace.longestMs, hangsMs));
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
  const isUncertain = isMany(pace.slow) || longestMs > verySlowMs;
  return isUncertain && before !== undefined ? { ...before, facts: { ...facts, slowWrites: pace.slow } } : undefined;
}
