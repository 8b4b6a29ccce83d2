/**
 * Retries writes that failed because the disk is full, and so turns a full disk into a stalled one.
 * See docs/internals/full-disks.md for the invariants.
 */
import { Deferred } from './async.ts';
import { type Backoff, backoffDelayMs } from './backoff.ts';
import { type Clock, sleep } from './clock.ts';
import { isDiskFull } from './errors.ts';

/**
 * Decides what follows a failed disk operation. An `attempt` must rewrite every byte, because a
 * failed sync may have discarded its dirty pages.
 */
export interface DiskRetry {
  /** Handles the `error` of a first attempt, by rejecting with it or by running `attempt` until it succeeds. */
  after<T>(error: unknown, attempt: () => Promise<T>): Promise<T>;
}

/** Makes every error final. */
export const noDiskRetry: DiskRetry = { after: (error) => Promise.reject(error) };

/**
 * lmdb prints a line for each failed attempt, so a long wait makes few of them. The delay grows slowly,
 * so that a stall does not last much longer than the fill, and a lock survives it.
 */
export const fullDiskBackoff: Backoff = { initialMs: 100, maxMs: 2_000, factor: 1.3 };

/** Runs `attempt`, and again for as long as `retry` allows it. */
export function withDiskRetry<T>(retry: DiskRetry, attempt: () => Promise<T>): Promise<T> {
  return attempt().catch((error: unknown) => retry.after(error, attempt));
}

/** Shared by all writers of one member. Their waits end when there is space, or at {@link stop}. */
export class FullDiskRetry implements DiskRetry {
  readonly #clock: Clock;
  readonly #stopped = new AbortController();
  readonly #firstError = new Deferred<unknown>();
  #waitingCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether an operation has failed for lack of space, and has not succeeded since. */
  get isWaiting(): boolean {
    return this.#waitingCount > 0;
  }

  /** Resolves with the error that starts the first wait. */
  get firstError(): Promise<unknown> {
    return this.#firstError.promise;
  }

  async after<T>(firstError: unknown, attempt: () => Promise<T>): Promise<T> {
    const { signal } = this.#stopped;
    let error = firstError;
    this.#waitingCount++;
    try {
      for (let retries = 0; isDiskFull(error) && !signal.aborted; retries++) {
        this.#firstError.resolve(error);
        await sleep(this.#clock, backoffDelayMs(fullDiskBackoff, retries), signal);
        try {
          return await attempt();
        } catch (nextError) {
          error = nextError;
        }
      }
      throw error;
    } finally {
      this.#waitingCount--;
    }
  }

  /** Gives each waiting operation one last attempt, and makes later errors final. */
  stop(): void {
    this.#stopped.abort();
  }
}
