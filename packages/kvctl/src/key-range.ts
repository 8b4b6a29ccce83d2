/** Builds the key range for `get` and `del` from their arguments, `--prefix` and `--from-key`. */
import type { KeyRange } from '@quorate/client';
import { Exit, ExitError } from './exit.ts';
import { type ByteString, toBytes } from './text/bytes.ts';

/** Returns the range options. `args` holds a key and an optional range end. Throws ExitError. */
export function rangeOptions(
  [, end]: readonly ByteString[],
  { prefix, fromKey }: { readonly prefix: boolean; readonly fromKey: boolean },
): KeyRange {
  if (prefix && fromKey) {
    throw new ExitError(Exit.badArgs, '`--prefix` and `--from-key` cannot be set at the same time, choose one');
  }
  if (end === undefined) return { prefix, fromKey };
  if (prefix || fromKey) {
    const problem = 'too many arguments, only accept one argument when `--prefix` or `--from-key` is set';
    throw new ExitError(Exit.badArgs, problem);
  }
  return { end: toBytes(end) };
}
