/** The stored record of a job. It also runs in browsers, so it uses no Node.js API. */
import { priorityMax } from './keys.ts';

/** Options that control how a job is processed. */
export interface JobOptions {
  /** Jobs with a higher priority run first. Ranges from -4999 to 4999; default 0. */
  readonly priority?: number | undefined;
  /** Milliseconds before the job can run; default 0. A negative value counts as 0. */
  readonly delayMs?: number | undefined;
  /** Maximum number of attempts, including those interrupted by a worker crash; default 5. */
  readonly attempts?: number | undefined;
  /**
   * Milliseconds before the first retry; default 1,000. Doubles for each retry, up to an hour. A
   * value above an hour applies to every retry.
   */
  readonly backoffMs?: number | undefined;
  /**
   * Milliseconds after which an attempt fails and its signal is aborted. The handler keeps its
   * concurrency slot for up to ten more seconds. Default: the worker's.
   */
  readonly attemptTimeoutMs?: number | undefined;
  /**
   * Keeps the handler's return value for `Queue.result` for at least this many milliseconds. If that value is
   * not JSON or does not fit, the job still completes, its worker warns, and `result` rejects with `NoResultError`.
   */
  readonly keepResultMs?: number | undefined;
}

/** The `cause` of a stored error. */
export interface JobErrorCause {
  readonly message: string;
  readonly cause?: JobErrorCause | undefined;
}

/** The error of a failed attempt. Long messages and stacks are truncated. */
export interface JobError {
  readonly message: string;
  readonly stack?: string | undefined;
  readonly cause?: JobErrorCause | undefined;
  /** When the attempt failed, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** Set if the worker died: the number of consecutive attempts that ended that way. A snooze clears it. */
  readonly crashes?: number | undefined;
}

/** The JSON value of `job/ID` and `dead/ID`. Workers preserve fields that they do not know. */
export interface StoredJob<Data> extends Pick<JobOptions, 'attemptTimeoutMs' | 'keepResultMs'> {
  readonly data: Data;
  readonly priority: number;
  readonly attempts: number;
  readonly backoffMs: number;
  /** The number of failed attempts. */
  readonly failed: number;
  /** The error of the last failed attempt. */
  readonly error?: JobError | undefined;
  /** Propagates the trace in which the job was added. */
  readonly traceContext?: Readonly<Record<string, string>> | undefined;
  /** The index key under which the job was last enqueued. */
  readonly place: string;
  /** When the job was added. Only queues that keep completed jobs store it. */
  readonly addedAtMs?: number | undefined;
}

/** The JSON value of a key under `completed/`. Only an invalid record lacks the times. */
export interface StoredCompletion<Data> extends StoredJob<Data> {
  readonly result?: unknown;
  /** When the attempt that completed the job started. */
  readonly startedAtMs?: number | undefined;
}

/** The JSON value of `result/ID`. */
export interface StoredResult {
  readonly value: unknown;
  /** The revision that added the job. The records of 0.10.0 lack it. */
  readonly createRevision?: number;
}

/** A decoded record. An invalid one is represented as a job whose data is the stored text. */
export interface DecodedJob<Data> {
  readonly stored: StoredJob<Data>;
  readonly isValid: boolean;
}

export const defaultAttempts = 5;
export const defaultBackoffMs = 1_000;
export const invalidRecordMessage = 'the stored value is not a valid job record';

/** Never throws, so that one invalid record cannot block a queue. */
export function decodeJob<Data>(text: string): DecodedJob<Data> {
  try {
    const stored = JSON.parse(text);
    if (isJobRecord(stored)) return { stored: stored as StoredJob<Data>, isValid: true };
  } catch {
    // Text that is not JSON is invalid too.
  }
  const error = { message: invalidRecordMessage, atMs: 0 };
  const stored = { data: text as Data, priority: 0, attempts: 1, backoffMs: 0, failed: 0, error, place: '' };
  return { stored, isValid: false };
}

/**
 * Returns the value of a key under `active/`. `sequence`, which starts at 1, makes it unique among a
 * worker's claims. A leading zero says that the worker has not confirmed the start of the attempt.
 */
export function encodeClaim(sequence: number, claimedAtMs: number, isConfirmed: boolean): string {
  return `${isConfirmed ? '' : '0'}${sequence}@${Math.floor(claimedAtMs)}`;
}

/** The claims of 0.17.0 and earlier count as confirmed, because their workers start every job that they claim. */
export function isClaimConfirmed(text: string): boolean {
  return !text.startsWith('0');
}

/** Returns when a job was claimed, given the value of its active key. The keys of 0.12.0 and earlier lack that. */
export function decodeClaimedAtMs(text: string): number | undefined {
  const [, time] = /^\d+@(\d+)$/.exec(text) ?? [];
  return time === undefined ? undefined : Number(time);
}

/** Decodes the value of `progress/ID`. Text that is not JSON is returned as it is. */
export function decodeProgress(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

function isJobRecord(value: Partial<StoredJob<unknown>> | null): boolean {
  const { failed, attempts, priority, backoffMs, place } = value ?? {};
  if (![failed, attempts, priority].every(Number.isInteger)) return false;
  return Math.abs(priority!) <= priorityMax && Number.isFinite(backoffMs) && typeof place === 'string';
}
