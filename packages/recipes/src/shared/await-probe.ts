/**
 * Detects that a callback awaits the current function, by looking for its frame in the async stack
 * trace. `AsyncLocalStorage` would also match calls that the callback starts without awaiting them,
 * and it slows down every promise of the process before Node.js 24.
 */
import { type Clock, nextTurn, sleep } from '@quorate/base';

/** The name of one probe's frames while it reads a trace. No other function has it at that time. */
const markedName = 'quorateAwaitProbe';
/** Interval of the checks for a callback that begins to wait later. */
const recheckMs = 1_000;

export class AwaitProbe {
  #runningCount = 0;

  /** Calls and awaits the callback, in a stack frame that belongs to this probe. */
  readonly run = async (callback: () => unknown): Promise<unknown> => {
    this.#runningCount++;
    try {
      return await callback();
    } finally {
      this.#runningCount--;
    }
  };

  /**
   * Resolves with true if a callback of {@link run} awaits the caller before `work` settles, and
   * otherwise with false. It misses one that waits through a promise that other code awaits too.
   */
  async isAwaitingCaller(clock: Clock, work: Promise<unknown>): Promise<boolean> {
    const settled = new AbortController();
    const stop = (): void => settled.abort();
    work.then(stop, stop);
    if (this.#runningCount === 0) return false;
    // The callers appear in the trace only after they have begun to wait.
    await nextTurn(clock);
    while (!settled.signal.aborted && this.#runningCount > 0) {
      if (this.#isInTrace()) return true;
      await sleep(clock, recheckMs, settled.signal);
    }
    return false;
  }

  #isInTrace(): boolean {
    const { stackTraceLimit } = Error;
    const { name } = this.run;
    Object.defineProperty(this.run, 'name', { value: markedName });
    Reflect.set(Error, 'stackTraceLimit', Number.POSITIVE_INFINITY);
    try {
      return String(new Error().stack).includes(markedName);
    } finally {
      Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
      Object.defineProperty(this.run, 'name', { value: name });
    }
  }
}
