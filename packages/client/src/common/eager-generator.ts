/** Lets a method that returns a generator read its arguments at the time of the call. */

/**
 * Calls `create` now. If it throws, the error is reported by the first read, like the other errors
 * of a generator.
 */
export function eagerGenerator<Item>(
  create: () => AsyncGenerator<Item, void, undefined>,
): AsyncGenerator<Item, void, undefined> {
  try {
    return create();
  } catch (error) {
    return failing(error);
  }
}

async function* failing(error: unknown): AsyncGenerator<never, void, undefined> {
  yield await Promise.reject(error);
}
