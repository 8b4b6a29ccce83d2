/** The retry delay of failed jobs. */
import { backoffDelayMs } from '@quorate/base';
import type { StoredJob } from './stored-job.ts';

/** Limits the doubling. A longer `backoffMs` is used as it is. */
const backoffMsMax = 3_600_000;
const jitter = 0.25;

/**
 * Returns the delay before the next attempt of a job that just failed, or undefined when it has no
 * attempts left. `random`, in [0, 1), adds jitter so that jobs that failed together spread out.
 */
export function backoffMsOf(
  { attempts, backoffMs, failed }: Pick<StoredJob<unknown>, 'attempts' | 'backoffMs' | 'failed'>,
  random: number,
): number | undefined {
  if (failed >= attempts) return undefined;
  const maxMs = Math.max(backoffMs, backoffMsMax);
  return backoffDelayMs({ initialMs: backoffMs, maxMs }, failed - 1) * (1 + random * jitter);
}

/** Returns the upper bound of the delay after a job's `failed`th failure. */
export function longestBackoffMs(backoffMs: number, failed: number): number {
  return backoffMsOf({ attempts: Number.POSITIVE_INFINITY, backoffMs, failed }, 1)!;
}
