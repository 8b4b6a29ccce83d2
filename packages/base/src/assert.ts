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

/**
 * Marks the end of an exhaustive switch. The compiler proves that it is unreachable, and it throws
 * if a value does not match its type at run time.
 */
export function unreachable(value: never): never {
  throw new FatalError('unreachable case', { value: String(value) });
}
