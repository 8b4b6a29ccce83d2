/** The retry delay of failed jobs. */
import { backoffDelayMs } from '@quorate/base';
import type { StoredJob } from './stored-job.ts';

const backoffMsMax = 3_600_000;

/**
 * Returns the delay before the next attempt of a job that just failed, or undefined when it has no
 * attempts left. `random`, in [0, 1), adds jitter so that jobs that failed together spread out.
 */
export function backoffMsOf({ attempts, backoffMs, failed }: StoredJob<unknown>, random: number): number | undefined {
  if (failed >= attempts) return undefined;
  return backoffDelayMs({ initialMs: backoffMs, maxMs: backoffMsMax }, failed - 1) * (1 + random / 4);
}
