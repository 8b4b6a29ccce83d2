/** The public types of queues, workers and handlers. */
import type { Compare, RequestOp } from '@quorate/client';
import type { JobOptions } from './stored-job.ts';

/** Options of a queue. They apply to the jobs and workers of this object, and are not stored. */
export interface QueueOptions {
  /** Options for each job that does not set its own. */
  readonly defaultJobOptions?: JobOptions | undefined;
  /** Workers delete dead jobs that failed more than this many milliseconds ago. Default: no limit. */
  readonly keepDeadMs?: number | undefined;
  /** Workers delete the oldest dead jobs beyond this number. Default: no limit. */
  readonly keepDeadCount?: number | undefined;
  /**
   * Workers keep the jobs that they complete for this many milliseconds. Without this option and
   * `keepCompletedCount`, completed jobs are deleted.
   *
   * Jobs that reuse an id each get a record. A result that is not JSON, or does not fit into the
   * request, is left out with a warning.
   */
  readonly keepCompletedMs?: number | undefined;
  /**
   * Workers keep the jobs that they complete, and delete the oldest beyond this number.
   *
   * For completed and dead jobs alike, workers enforce a time limit within a minute, and a count
   * usually within a few seconds. A limit of 0 keeps none. On etcd, enforcing a count reads all
   * records about once per second, so prefer `keepCompletedMs` for more than a few thousand.
   */
  readonly keepCompletedCount?: number | undefined;
}

/** One attempt of a job. `mockJob` creates one for a test. */
export interface Job<Data> {
  readonly id: string;
  /** Each attempt gets its own copy of the job's data. Only `updateData` stores changes. */
  readonly data: Data;
  /** The number of this attempt, starting at 1. */
  readonly attempt: number;
  /**
   * A fencing token that increases each time a worker claims the job. External systems can reject
   * writes that carry a lower token than one they have seen.
   */
  readonly token: number;
  /**
   * Aborted when the attempt times out, the worker loses its lease, or `Worker.close` reaches its
   * deadline. Another worker may then run the job. `Queue.cancel` also aborts it. Each attempt has
   * its own signal.
   */
  readonly signal: AbortSignal;
  /**
   * Returns a condition that holds while this attempt owns the job, for
   * `include({ compare: [job.isOwner()] })` in `atomically`, or for `kv.txn`.
   */
  isOwner(): Compare;
  /**
   * Returns the operations that complete the job, so that its effect and its completion commit
   * atomically. `result` takes the place of the handler's return value. Guard them with `isOwner`:
   * `include({ compare: [job.isOwner()], ops: job.finishOps() })`.
   *
   * If completed jobs are kept, the operations include the record, with a copy of the data.
   */
  finishOps(result?: unknown): readonly RequestOp[];
  /**
   * Runs the job again `delayMs` after the handler returns, instead of completing it. This does not
   * use up an attempt, and has no effect if the handler throws.
   *
   * Each attempt gets its own copy of `data`, so changes to it are discarded, with one warning.
   * Store them with `updateData`.
   */
  snooze(delayMs: number): void;
  /**
   * Publishes a JSON value for `Queue.get` and `Queue.watchProgress`, until this attempt ends.
   * Never rejects, so you need not await it. Resolves with false if the attempt no longer owns the
   * job, or the store is full. It also does so, with one warning per queue, if the value is too large
   * or not JSON, such as `NaN`.
   */
  updateProgress(progress: unknown): Promise<boolean>;
  /**
   * Replaces `data`, also for later attempts. Resolves with false if this attempt no longer owns
   * the job.
   */
  updateData(data: Data): Promise<boolean>;
}

/** Another name for {@link Job}. */
export type ActiveJob<Data> = Job<Data>;

/** Processes a job. The attempt fails if it throws or rejects. */
export type JobHandler<Data> = (job: Job<Data>) => unknown;

/** A completed job. */
export interface JobCompletion<Data> {
  readonly job: Job<Data>;
  /** The handler's return value, or the value that it committed with `finishOps`. */
  readonly result: unknown;
}

/** A failed attempt. */
export interface JobFailure<Data> {
  readonly job: Job<Data>;
  readonly error: unknown;
  /** True if it was the last attempt and the job moved to the dead-letter queue. */
  readonly isDead: boolean;
}

/** Options of a worker. */
export interface WorkOptions<Data> {
  /** Maximum number of running handlers; default 1. */
  readonly concurrency?: number | undefined;
  /** Seconds after this process dies until other workers recover its jobs; default 10. */
  readonly ttl?: number | undefined;
  /** Timeout in milliseconds for the attempts of jobs that do not set their own. Default: none. */
  readonly attemptTimeoutMs?: number | undefined;
  /**
   * A handler that has timed out keeps its slot, and delays `close`, for up to ten seconds. If
   * true, it does so until it returns, so that `concurrency` is never exceeded. Default: false.
   */
  readonly waitForTimedOutHandlers?: boolean | undefined;
  /**
   * Called after this worker has completed a job.
   *
   * It is not called for an attempt that has lost its job to another worker, `clear` or `cancel`.
   * If a handler commits `finishOps()` and then throws, `onFailed` gets the error, and this call
   * follows. A crash or a long outage can hide a completion from it.
   */
  readonly onCompleted?: ((completion: JobCompletion<Data>) => void) | undefined;
  /**
   * Called after each failed attempt, including those of crashed workers whose jobs this worker
   * recovers. An attempt that has lost its claim is not reported again when its handler ends.
   * Default: a process warning for each dead job.
   *
   * The default also warns about the first TypeError or ReferenceError.
   */
  readonly onFailed?: ((failure: JobFailure<Data>) => void) | undefined;
  /**
   * Called with an error that impairs the worker, such as a full store or a missing permission, and
   * with undefined once no problem remains. Default: a process warning.
   */
  readonly onProblem?: ((problem: unknown) => void) | undefined;
}
