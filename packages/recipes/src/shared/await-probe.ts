/**
 * Detects that a callback awaits the current function, by looking for its frame in the async stack
 * trace. `AsyncLocalStorage` would also match calls that the callback starts without awaiting them,
 * and it slows down every promise of the process before Node.js 24.
 */
import { type Clock, Deferred, nextTurn } from '@quorate/base';
import { warnOnce } from '@quorate/client/internal';

/** The name of one probe's frames while it reads a trace. No other function has it at that time. */
const markedName = 'quorateAwaitProbe';
/** Interval of the checks during a wait. */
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
   * Resolves with true if a callback of {@link run} awaits the caller. It misses one that does so
   * only later, or through a promise that other code awaits too.
   */
  async isAwaitingCaller(clock: Clock): Promise<boolean> {
    if (this.#runningCount === 0) return false;
    // The callers appear in the trace only after they have begun to wait.
    await nextTurn(clock);
    return this.#isInTrace();
  }

  /**
   * Waits for `work`, and emits `warning` if a callback awaits the caller in the meantime. That does not
   * prove a deadlock, because the wait may have a timeout.
   */
  async waitFor(work: Promise<void>, clock: Clock, warning: string): Promise<void> {
    let isSettled = false;
    let pause = new Deferred<void>();
    const onSettled = (): void => {
      isSettled = true;
      pause.resolve();
    };
    work.then(onSettled, onSettled);
    while (!isSettled && this.#runningCount > 0) {
      pause = new Deferred();
      const timer = clock.after(recheckMs, () => pause.resolve());
      // A callback that never returns must not keep the process alive.
      timer.unref?.();
      await pause.promise;
      timer.cancel();
      if (isSettled || !this.#isInTrace()) continue;
      warnOnce(warning);
      break;
    }
    return work;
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
