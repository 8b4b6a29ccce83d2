/**
 * Selects the jobs that a worker tries to claim. If all workers raced for the first job, most
 * claims would fail. The hash of a job's id therefore picks a preferred worker, and the others
 * become eligible one after another in case that one is busy.
 */
import type { WaitingJob } from './index-window.ts';

/** A worker's index in the sorted list of live workers. */
export interface WorkerPosition {
  readonly index: number;
  readonly count: number;
}

export interface Selection {
  readonly jobs: readonly WaitingJob[];
  /** True if the candidates ran out before a job that prefers this worker was found. */
  readonly wantsMore: boolean;
  /** If no job was selected, the milliseconds until this worker becomes eligible for one. */
  readonly waitMs: number;
}

/** Long enough for a watch to show that an earlier worker claimed the job. */
const rankDelayMs = 20;
/** All workers of this rank or higher become eligible together. */
const rankMax = 5;
/**
 * Bounds the search for a preferred job, in multiples of the average distance between two of them.
 * Beyond that, the other workers are lagging, and this one helps with their jobs.
 */
const lookaheadFactor = 10;

/** Returns how many workers precede this one for a job. The preferred worker has rank 0. */
export function rankOf(hash: number, { index, count }: WorkerPosition): number {
  return (index - (hash % count) + count) % count;
}

/**
 * Selects up to `max` jobs from the highest priority in which this worker is eligible for any.
 * `candidates` must be sorted by priority. `availableInMs` returns when the preferred worker can
 * claim a job, which is negative for the past.
 */
export function selectJobs(
  candidates: Iterable<WaitingJob>,
  max: number,
  position: WorkerPosition,
  availableInMs: (job: WaitingJob) => number,
): Selection {
  const preferred: WaitingJob[] = [];
  const stealable: { readonly job: WaitingJob; readonly rank: number }[] = [];
  let priority: number | undefined;
  let waitMs = Number.POSITIVE_INFINITY;
  const lookaheadMax = position.count * lookaheadFactor;
  let lookahead = 0;
  const selected = (): readonly WaitingJob[] => {
    if (preferred.length > 0) return preferred;
    // Steal a few from the back, because their preferred workers start at the front.
    stealable.reverse().sort((a, b) => a.rank - b.rank);
    return stealable.slice(0, Math.ceil(max / position.count)).map(({ job }) => job);
  };
  for (const job of candidates) {
    if (job.priority !== priority) {
      if (preferred.length + stealable.length > 0) return { jobs: selected(), wantsMore: false, waitMs: 0 };
      priority = job.priority;
    }
    if (++lookahead > lookaheadMax) return { jobs: selected(), wantsMore: false, waitMs };
    const rank = rankOf(job.hash, position);
    const eligibleInMs = availableInMs(job) + Math.min(rank, rankMax) * rankDelayMs;
    if (eligibleInMs > 0) waitMs = Math.min(waitMs, eligibleInMs);
    else if (rank > 0) stealable.push({ job, rank });
    else {
      if (preferred.push(job) === max) break;
      lookahead = 0;
    }
  }
  return { jobs: selected(), wantsMore: preferred.length === 0, waitMs };
}
