/**
 * Assertions for programmer errors. After a violated invariant the state cannot be trusted, so they
 * throw FatalError, which terminates the process.
 */
import { FatalError, type LogFields } from './errors.ts';

/**
 * Throws FatalError if `condition` is false. `message` is a constant lower-case phrase, and
 * variable data goes in `fields`.
 */
export function invariant(condition: boolean, message: string, fields?: LogFields): asserts condition {
  if (!condition) throw new FatalError(message, fields);
}

/** The listener is global, so that tests also enable the assertions in the published package's copy of this module. */
const listenerKey: unique symbol = Symbol.for('quorate.debugAssert');
const globals = globalThis as { [listenerKey]?: ((error: FatalError) => void) | undefined };

/**
 * Like {@link invariant}, but does nothing unless {@link enableDebugAsserts} is in effect. It is for
 * code in an application's process, which must not crash over state that it may well survive.
 * `condition` is always evaluated, so it must be cheap and must not throw.
 */
export function debugAssert(condition: boolean, message: string): void {
  if (condition) return;
  const onViolation = globals[listenerKey];
  if (onViolation === undefined) return;
  const error = new FatalError(message);
  onViolation(error);
  throw error;
}

/**
 * Makes {@link debugAssert} throw until the returned function is called. `listener` gets each error
 * first, because retry loops would swallow it.
 */
export function enableDebugAsserts(listener: (error: FatalError) => void): () => void {
  const previous = globals[listenerKey];
  globals[listenerKey] = listener;
  return () => {
    globals[listenerKey] = previous;
  };
}

/**
 * Marks the end of an exhaustive switch. The compiler proves that it is unreachable, and it throws
 * if a value does not match its type at run time.
 */
export function unreachable(value: never): never {
  throw new FatalError('unreachable case', { value: String(value) });
}
