/** The stored outcome of a schedule's latest attempt. Browsers import this module too. */
import type { JobError } from '../queue/stored-job.ts';

/** The key of the record, relative to the prefix of the schedule's queue. */
export const lastOutcomeKey = 'last-outcome';

/** How the latest attempt of a schedule ended. Times are milliseconds since the Unix epoch. */
export interface RunOutcome {
  /** `retrying`: the attempt failed, and the run has attempts left. */
  readonly status: 'completed' | 'retrying' | 'failed';
  /** The scheduled time of the run. */
  readonly dueMs: number;
  /** When the attempt ended. */
  readonly atMs: number;
  /** The number of the attempt, starting at 1. */
  readonly attempt: number;
  /** The attempt's fencing token. */
  readonly token: number;
  /** The number of runs that have failed their last attempt since a run completed. */
  readonly failedRuns: number;
  /** When a run last completed. */
  readonly lastSuccessMs?: number | undefined;
  /** The error of the most recent failed attempt. It is kept after later runs complete. */
  readonly lastError?: JobError | undefined;
}

const statuses: readonly unknown[] = ['completed', 'retrying', 'failed'];

/** Returns undefined for a missing or invalid record. */
export function decodeOutcome(text: string | undefined): RunOutcome | undefined {
  try {
    const outcome: RunOutcome = JSON.parse(text ?? '');
    const { status, dueMs, atMs, attempt, token, failedRuns } = outcome;
    const isValid = statuses.includes(status) && [dueMs, atMs, attempt, token, failedRuns].every(Number.isFinite);
    return isValid ? outcome : undefined;
  } catch {
    return undefined;
  }
}
