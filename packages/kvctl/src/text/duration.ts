/** Durations in Go's notation: `1m30s`, `2.5ms`. */
import { parseGoDuration } from '@quorate/base';
import { type ByteString, fromText, toText } from './bytes.ts';
import { quote } from './quote.ts';

/** Parses a Go duration into milliseconds. Throws DurationError with Go's message. */
export function parseDurationMs(text: ByteString): number {
  return parseGoDuration(toText(text), (part) => quote(fromText(part)));
}

/** Like {@link parseDurationMs}, but also accepts leading days of 24 hours, as in `7d` or `1d12h`. */
export function parseLongDurationMs(text: ByteString): number {
  const [, days, rest] = /^(\d+(?:\.\d+)?)d(\d.*)?$/.exec(text) ?? [];
  return days === undefined ? parseDurationMs(text) : Number(days) * 86_400_000 + parseDurationMs(rest ?? '0');
}

/** Formats a duration like Go, rounded to nanoseconds: `2.275125ms`, `1m30s`, `0s`. */
export function formatDuration(ms: number): ByteString {
  const nanos = Math.round(Math.abs(ms) * 1e6);
  const sign = ms < 0 && nanos > 0 ? '-' : '';
  if (nanos === 0) return '0s';
  if (nanos < 1e3) return `${sign}${nanos}ns`;
  if (nanos < 1e6) return `${sign}${fraction(nanos, 1e3)}\xc2\xb5s`;
  if (nanos < 1e9) return `${sign}${fraction(nanos, 1e6)}ms`;
  const minutes = Math.floor(nanos / 60e9);
  const seconds = `${fraction(nanos - minutes * 60e9, 1e9)}s`;
  if (minutes === 0) return `${sign}${seconds}`;
  const hours = Math.floor(minutes / 60);
  return `${sign}${hours === 0 ? '' : `${hours}h`}${minutes % 60}m${seconds}`;
}

/** Formats `nanos / unit` exactly, without trailing zeros. */
function fraction(nanos: number, unit: number): string {
  const digits = String(unit).length - 1;
  const rest = String(nanos % unit)
    .padStart(digits, '0')
    .replace(/0+$/, '');
  return `${Math.floor(nanos / unit)}${rest === '' ? '' : `.${rest}`}`;
}
