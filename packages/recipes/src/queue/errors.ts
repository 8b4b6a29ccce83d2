/** The errors of queues. */
import type { JobError } from './stored-job.ts';

/** Thrown by a handler to move its job to the dead-letter queue without further attempts. */
export class UnrecoverableError extends Error {
  constructor(message?: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.name = 'UnrecoverableError';
  }
}

/** The reason of `job.signal` after `Queue.cancel`. */
export class JobCanceledError extends Error {
  readonly id: string;

  constructor(queue: string, id: string) {
    super(`job ${id} in queue ${queue} was canceled`);
    this.name = 'JobCanceledError';
    this.id = id;
  }
}

/** Rejects `Queue.add` with `ifExists: 'reject'` when a waiting or active job has that id. */
export class DuplicateJobError extends Error {
  readonly id: string;

  constructor(queue: string, id: string) {
    super(`job ${id} already exists in queue ${queue}`);
    this.name = 'DuplicateJobError';
    this.id = id;
  }
}

/** Rejects `Queue.result` when the job is dead. `cause` is the error of its last attempt. */
export class JobFailedError extends Error {
  readonly id: string;

  constructor(queue: string, id: string, cause: JobError | undefined) {
    super(`job ${id} in queue ${queue} failed: ${cause?.message}`, { cause });
    this.name = 'JobFailedError';
    this.id = id;
  }
}

/**
 * Rejects `Queue.result` when no result is stored for the job and none will be. A dead job that is
 * retried counts as a new job.
 */
export class NoResultError extends Error {
  readonly id: string;

  constructor(queue: string, id: string, reason: string) {
    super(`job ${id} in queue ${queue} has no result: ${reason}`);
    this.name = 'NoResultError';
    this.id = id;
  }
}
