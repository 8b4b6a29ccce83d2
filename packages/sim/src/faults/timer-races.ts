/** Draws durations that end just before or just after a timer of the process that they affect. */
import { logUniform, pick } from '../cluster/random.ts';
import type { FaultContext } from './injector.ts';

/**
 * Returns a duration of at most `maxMs`, or undefined if the fault has no origin or its process has
 * no such timer. The timers are the product's own deadlines, renewals and backoffs.
 */
export function untilTimerMs({ cluster, random, origin }: FaultContext, maxMs: number): number | undefined {
  if (origin === undefined) return undefined;
  const { scheduler } = cluster;
  const delays = [...scheduler.processEvents.timers]
    .filter(({ process }) => process === origin.process)
    .map(({ dueMs }) => dueMs - scheduler.nowMs)
    .filter((delayMs) => delayMs > 0 && delayMs <= maxMs);
  if (delays.length === 0) return undefined;
  const offsetMs = pick(random, [-1, 1]) * pick(random, [0, 0.5, logUniform(random, 1, 20)]);
  return Math.min(maxMs, Math.max(1, Math.round(10 * (pick(random, delays) + offsetMs)) / 10));
}
