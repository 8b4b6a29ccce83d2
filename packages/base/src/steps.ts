/** Interruptible work. Between two steps, the caller can yield to the event loop or cancel. */

/** A generator that yields between steps and returns the result. */
export type Steps<T> = Generator<undefined, T, undefined>;

/** Runs all remaining steps synchronously and returns the result. */
export function finishSteps<T>(steps: Steps<T>): T {
  for (;;) {
    const { done, value } = steps.next();
    if (done === true) return value;
  }
}
