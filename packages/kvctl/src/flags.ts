/**
 * Flag types for kvctl (string, number, duration and list), with Go's parsing rules and error
 * messages.
 */
import type { FlagSyntax } from '@quorate/base';
import { Exit, ExitError } from './exit.ts';
import type { ByteString } from './text/bytes.ts';
import { formatDuration, parseDurationMs } from './text/duration.ts';
import { clampToNumber, parseBool, parseInt64 } from './text/numbers.ts';
import { quote } from './text/quote.ts';

/** Definition of a flag. Its name is the kebab-case form of its field in a {@link FlagTable}. */
export interface Flag<T = unknown> extends FlagSyntax {
  readonly help: string;
  /** Single-letter shorthand. */
  readonly short?: string;
  /** Placeholder for the value in the help. */
  readonly argument?: string;
  readonly default: T;
  /** Default value shown in the help, or undefined to omit it. */
  readonly shownDefault: ByteString | undefined;
  /** Parses a value. Throws an error with Go's message. */
  readonly parse: (text: ByteString) => T;
  /** Formats a value for `--debug`, as etcdctl does. */
  readonly format: (value: never) => ByteString;
  /** Whether repeated occurrences are concatenated. */
  readonly isList?: boolean;
}

/** Flags by field: `prevKv` is `--prev-kv`. */
export type FlagTable = Readonly<Record<string, Flag>>;

interface FlagOptions<T> {
  readonly help: string;
  readonly short?: string;
  /** Default value. */
  readonly value?: T;
}

type ArgumentOptions<T> = FlagOptions<T> & { readonly argument: string };

/** Defines a boolean flag, written as `--prefix` or `--prefix=false`. */
export function booleanFlag({ value = false, ...options }: FlagOptions<boolean>): Flag<boolean> {
  const shownDefault = value ? 'true' : undefined;
  return { ...options, default: value, shownDefault, parse: parseBool, format: String, isBoolean: true };
}

export function stringFlag({
  value = '',
  format = String,
  ...options
}: ArgumentOptions<ByteString> & { readonly format?: (value: ByteString) => ByteString }): Flag<ByteString> {
  return { ...options, default: value, shownDefault: value || undefined, parse: (text) => text, format };
}

/** Defines a signed 64-bit integer flag, clamped to the safe integer range. */
export function numberFlag({ value = 0, ...options }: ArgumentOptions<number>): Flag<number> {
  const parse = (text: ByteString): number => clampToNumber(parseInt64(text));
  return { ...options, default: value, shownDefault: value === 0 ? undefined : String(value), parse, format: String };
}

/** Defines a flag that takes a Go duration and yields milliseconds. */
export function durationFlag({ value, ...options }: FlagOptions<number> & { value: number }): Flag<number> {
  const shownDefault = formatDuration(value);
  const format = formatDuration;
  return { ...options, argument: 'duration', default: value, shownDefault, parse: parseDurationMs, format };
}

/** Defines a comma-separated list flag. */
export function listFlag({
  value,
  ...options
}: ArgumentOptions<readonly ByteString[]> & { value: readonly ByteString[] }): Flag<readonly ByteString[]> {
  const format = (list: readonly ByteString[]): ByteString => `[${list.join(',')}]`;
  return { ...options, default: value, shownDefault: value.join(','), parse: splitList, format, isList: true };
}

/** Defines a repeatable flag whose values are not split at commas. */
export function repeatedFlag(options: {
  readonly help: string;
  readonly argument: string;
}): Flag<readonly ByteString[]> {
  const format = (list: readonly ByteString[]): ByteString => list.join(' ');
  return { ...options, default: [], shownDefault: undefined, parse: (text) => [text], format, isList: true };
}

/** Splits a comma-separated list. As in Go, a quoted value can contain commas. */
export function splitList(text: ByteString): ByteString[] {
  if (text === '') return [];
  const values = `${text},`.matchAll(/"((?:[^"]|"")*)",|([^,]*),/g);
  return Array.from(values, ([, quoted, plain = '']) => quoted?.replaceAll('""', '"') ?? plain);
}

/** Parses a value for the flag `name`. Throws ExitError. */
export function flagValue({ parse, short }: Flag, name: string, text: ByteString): unknown {
  try {
    return parse(text);
  } catch (error) {
    const names = short === undefined ? `--${name}` : `-${short}, --${name}`;
    const problem = (error as Error).message;
    throw new ExitError(Exit.error, `invalid argument ${quote(text)} for "${names}" flag: ${problem}`);
  }
}
