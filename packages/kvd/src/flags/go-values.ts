/**
 * Parses flag values like Go's flag package, with its error messages followed by the expected
 * format. A FlagValueError contains only the reason, and the caller adds the flag name.
 */
import { DurationError, parseGoDigits, parseGoDuration } from '@quorate/base';

/** An invalid flag value. The message is the reason, such as `value out of range`. */
export class FlagValueError extends Error {
  constructor(reason: string) {
    super(reason);
    this.name = 'FlagValueError';
  }
}

/**
 * Splits a comma-separated list, ignoring a trailing comma and whitespace around the items, which
 * multi-line config file values produce.
 */
export function listParts(text: string): readonly string[] {
  return text
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');
}

const trueTexts: ReadonlySet<string> = new Set(['1', 't', 'T', 'true', 'TRUE', 'True']);
const falseTexts: ReadonlySet<string> = new Set(['0', 'f', 'F', 'false', 'FALSE', 'False']);

/** Parses a boolean like Go's strconv.ParseBool. */
export function parseBool(text: string): boolean {
  if (trueTexts.has(text)) return true;
  if (falseTexts.has(text)) return false;
  throw new FlagValueError('parse error; must be true or false');
}

/** Parses an unsigned integer up to `max`, in any form that {@link parseGoDigits} accepts. */
export function parseUint(text: string, max: number = Number.MAX_SAFE_INTEGER): number {
  const value = parseGoDigits(text);
  if (value === undefined) throw new FlagValueError('parse error; must be digits only');
  if (value > max) throw new FlagValueError('value out of range');
  return Number(value);
}

/** Parses a signed integer. */
export function parseInt64(text: string): number {
  const sign = text.startsWith('-') ? -1 : 1;
  const value = parseUint(text.replace(/^[+-]/, ''));
  return value === 0 ? 0 : sign * value;
}

/** Parses a Go duration such as `1h15m30.5s`, and returns milliseconds. */
export function parseDurationMs(text: string): number {
  try {
    return parseGoDuration(text);
  } catch (error) {
    if (error instanceof DurationError) throw new FlagValueError('parse error; must be a duration such as 100ms or 2h');
    throw error;
  }
}

const longUnits = [
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
] as const;

/**
 * Formats whole milliseconds in the largest unit that divides them evenly, such as `90s` or `2h`.
 */
export function durationText(ms: number): string {
  if (ms === 0) return '0s';
  const [unit, unitMs] = longUnits.find(([, size]) => ms % size === 0) ?? ['ms', 1];
  return `${ms / unitMs}${unit}`;
}
