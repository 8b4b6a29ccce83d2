/** Promise utilities. */

const settled = Promise.resolve();

/**
 * Schedules `fn` as a microtask. Unlike queueMicrotask, this is not affected by a test runner's
 * fake timers, so connections keep working in such tests.
 */
export function microtask(fn: () => void): void {
  void settled.then(fn);
}

/** A promise that exposes its resolve and reject functions. */
export class Deferred<T> {
  readonly promise: Promise<T>;
  resolve!: (value: T) => void;
  reject!: (reason: unknown) => void;
  constructor() {
    this.promise = new Promise<T>((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
    // Avoids an unhandled rejection when no caller is waiting. Callers that wait still see the
    // error.
    this.promise.catch(() => {});
  }
}

/** Whether `await` would wait for `value`. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function';
}
