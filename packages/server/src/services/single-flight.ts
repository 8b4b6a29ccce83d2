/**
 * Runs expensive computations, such as hashes of the whole store, one at a time. Equal requests
 * that arrive before a run starts share it, so fifty callers cost as much as two. A run is dropped
 * or aborted once all its callers have canceled.
 */
import { Deferred } from '@quorate/base';
import { KvError, Status } from '@quorate/proto';
import { type ServerCall, StatusError } from '@quorate/rpc';

/** Maximum number of distinct queued runs. Further requests are rejected. */
export const waitingRunsMax = 32;

/**
 * A computation. It must call `checkCanceled` between slices, which throws if no caller is left.
 */
type Compute<T> = (checkCanceled: () => void) => Promise<T>;

interface SharedRun {
  readonly compute: Compute<unknown>;
  readonly result: Deferred<unknown>;
  callers: number;
}

export class SingleFlight {
  /** Queued runs in order of arrival. */
  readonly #waiting = new Map<string, SharedRun>();
  #isRunning = false;

  /** Resolves with the result of a computation for `key` that starts after this call. */
  run<T>(key: string, call: Pick<ServerCall, 'onCancel'>, compute: Compute<T>): Promise<T> {
    if (!this.#waiting.has(key) && this.#waiting.size >= waitingRunsMax) {
      const text = `etcdserver: too many concurrent hash requests, at most ${waitingRunsMax} can be queued`;
      return Promise.reject(new StatusError(Status.RESOURCE_EXHAUSTED, text));
    }
    const run = this.#waiting.get(key) ?? { compute, result: new Deferred<unknown>(), callers: 0 };
    this.#waiting.set(key, run);
    run.callers++;
    call.onCancel(() => {
      if (--run.callers > 0 || this.#waiting.get(key) !== run) return;
      this.#waiting.delete(key);
      run.result.reject(new KvError('requestCanceled'));
    });
    if (!this.#isRunning) void this.#runAll();
    return run.result.promise as Promise<T>;
  }

  async #runAll(): Promise<void> {
    this.#isRunning = true;
    // Lets requests from the same turn join the first run.
    await Promise.resolve();
    for (const [key, run] of this.#waiting) {
      this.#waiting.delete(key);
      const checkCanceled = (): void => {
        if (run.callers === 0) throw new KvError('requestCanceled');
      };
      try {
        run.result.resolve(await run.compute(checkCanceled));
      } catch (error) {
        run.result.reject(error);
      }
    }
    this.#isRunning = false;
  }
}
