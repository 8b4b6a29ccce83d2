/**
 * Detects that a callback awaits the current function, by looking for its frame in the async stack
 * trace. `AsyncLocalStorage` would also match calls that the callback starts without awaiting them,
 * and it slows down every promise of the process before Node.js 24.
 */
import { type Clock, nextTurn } from '@quorate/base';

export class AwaitProbe {
  /** Calls and awaits the callback, in a stack frame whose name identifies this probe. */
  readonly run = async (callback: () => unknown): Promise<unknown> => await callback();

  /** `frameName` must be unique in the process. */
  constructor(frameName: string) {
    Object.defineProperty(this.run, 'name', { value: frameName });
  }

  /**
   * Resolves with true if a callback of {@link run} awaits the caller. It misses one that does so
   * only later, or through a promise that other code awaits too.
   */
  async isAwaitingCaller(clock: Clock): Promise<boolean> {
    // The callers appear in the trace only after they have begun to wait.
    await nextTurn(clock);
    const { stackTraceLimit } = Error;
    Reflect.set(Error, 'stackTraceLimit', Number.POSITIVE_INFINITY);
    const error = new Error();
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    return String(error.stack).includes(this.run.name);
  }
}
