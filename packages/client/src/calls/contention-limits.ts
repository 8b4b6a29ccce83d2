/**
 * Decides when a contended write starves, and how long it waits for another that does. `update` and
 * `atomically` share these rules. See docs/internals/updates.md.
 */
import type { Limits } from '../common/time-limits.ts';

/** A write starves after this many conflicts, however fast its attempts are. */
const conflictsMax = 16;
/** It starves after this many if it has also lost enough time. A single slow attempt may be due to an outage. */
const slowConflictsMax = 2;
/** With 100 ms, ordinary contention at a commit latency of 12 ms makes enough claims to build a backlog. */
const lostMaxMs = 500;
/** How long a call may wait for a claim, and lose before it starves, if its signal may stand for a short timeout. */
const signalWaitMs = 100;
/** An `update` with only a signal waits longer, or a stream of them would starve another update whose attempts take over 100 ms. */
export const updateSignalWaitMs = 500;

/** Returns whether a write may claim priority, after it has lost `conflicts` attempts in `lostMs`. */
export function isStarving(conflicts: number, lostMs: number, lostLimitMs: number): boolean {
  return conflicts >= conflictsMax || (conflicts >= slowConflictsMax && lostMs >= lostLimitMs);
}

/** Returns the time that a call can lose before it starves. A starving call never waits, so this also limits its number of waits. */
export function lostLimitMsOf({ timeoutMs, signal }: Limits): number {
  if (timeoutMs !== undefined) return Math.min(lostMaxMs, timeoutMs / 4);
  return signal === undefined ? lostMaxMs : signalWaitMs;
}

/**
 * Returns how long a call that began `ageMs` ago may wait for a claim. All waits end in the first
 * half of its timeout, because waiters then conflict with each other.
 */
export function waitLimitMsOf({ timeoutMs, signal }: Limits, ageMs: number, signalMs: number = signalWaitMs): number {
  if (timeoutMs !== undefined) return timeoutMs / 2 - ageMs;
  return signal === undefined ? Number.POSITIVE_INFINITY : signalMs;
}
