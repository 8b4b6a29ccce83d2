/**
 * Parses the arguments of `watch` on the command line or an interactive line: the range, the
 * environment variables that can replace it, and the command after `--`.
 */
import type { KeyRange } from '@quorate/client';
import type { CommandLine } from './command.ts';
import { Exit, ExitError } from './exit.ts';
import { type ByteString, fromText, toBytes } from './text/bytes.ts';
import { quote } from './text/quote.ts';

/** Key and range end from the environment. Each is empty if unset. */
export interface WatchVariables {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
}

/** Arguments before and after `--`. */
export interface WatchWords {
  readonly range: readonly ByteString[];
  /** Command to run for each event, or empty for none. */
  readonly command: readonly ByteString[];
}

/** One range to watch. */
export interface WatchTarget {
  readonly key: Buffer;
  readonly range: KeyRange;
}

/**
 * Reads `KVCTL_WATCH_KEY` and `KVCTL_WATCH_RANGE_END`, or their ETCDCTL_ equivalents. Throws
 * ExitError.
 */
export function watchVariables(env: Readonly<Record<string, string | undefined>>): WatchVariables {
  const isOwn = env['KVCTL_WATCH_KEY'] !== undefined || env['KVCTL_WATCH_RANGE_END'] !== undefined;
  const prefix = isOwn ? 'KVCTL' : 'ETCDCTL';
  const key = fromText(env[`${prefix}_WATCH_KEY`] ?? '');
  const rangeEnd = fromText(env[`${prefix}_WATCH_RANGE_END`] ?? '');
  if (key === '' && rangeEnd !== '') {
    throw badArgs(`${prefix}_WATCH_KEY is empty but got ${prefix}_WATCH_RANGE_END=${quote(rangeEnd)}`);
  }
  return { key, rangeEnd };
}

/**
 * Splits the arguments at `--`, taking the range from the environment if it is set there. Throws
 * ExitError.
 */
export function watchWords(
  { args, argsBeforeDashes }: Pick<CommandLine, 'args' | 'argsBeforeDashes'>,
  variables: WatchVariables,
): WatchWords {
  const given = args.slice(0, argsBeforeDashes);
  const command = args.slice(given.length);
  if (argsBeforeDashes !== undefined && command.length === 0) {
    throw badArgs('bad number of arguments (found separator --, but no commands)');
  }
  if (variables.key === '') return { range: given, command };
  if (given.length > 0) throw badArgs('bad number of arguments (found conflicting environment key)');
  return { range: variables.rangeEnd === '' ? [variables.key] : [variables.key, variables.rangeEnd], command };
}

/** Returns the range to watch. Throws ExitError. */
export function watchTarget(words: readonly ByteString[], { prefix }: { readonly prefix: boolean }): WatchTarget {
  const [key, end] = words;
  if (key === undefined) throw badArgs('bad number of arguments');
  if (words.length > 2) throw badArgs('bad number of arguments (put -- before a command to run)');
  if (end === undefined) return { key: toBytes(key), range: { prefix } };
  if (prefix) throw badArgs('`range_end` and `--prefix` are mutually exclusive');
  return { key: toBytes(key), range: { end: toBytes(end) } };
}

function badArgs(message: ByteString): ExitError {
  return new ExitError(Exit.badArgs, message);
}
