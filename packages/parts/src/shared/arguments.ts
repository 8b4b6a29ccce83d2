/** Rejects extra arguments, which JavaScript would otherwise ignore silently. */
import { inspect } from 'node:util';

/**
 * Throws TypeError when a call has arguments beyond its parameters. `signature` names the method and
 * its parameters, and `extra` is its rest parameter. Accepts the index and array that `map` and
 * `forEach` pass to a callback.
 */
export function checkArgumentCount(signature: string, extra: readonly unknown[]): void {
  if (Array.isArray(extra.at(-1))) return;
  const unexpected = extra.find((argument) => argument !== undefined);
  if (unexpected === undefined) return;
  const shown = inspect(unexpected, { depth: 0, maxStringLength: 100, breakLength: Number.POSITIVE_INFINITY });
  throw new TypeError(`${signature} got an unexpected extra argument: ${shown}`);
}
