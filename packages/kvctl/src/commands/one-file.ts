/** Argument parsing for commands that take a single path. */
import { Exit, ExitError } from '../exit.ts';
import { type ByteString, toText } from '../text/bytes.ts';

/** Returns the only argument as a path. Otherwise throws ExitError with the given message. */
export function oneFile(args: readonly ByteString[], errorMessage: string): string {
  const [path, ...more] = args;
  if (path === undefined || more.length > 0) throw new ExitError(Exit.badArgs, errorMessage);
  return toText(path);
}
