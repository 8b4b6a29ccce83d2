/** Formats numbers, sizes, durations and times for display. */

const whole = new Intl.NumberFormat('en');

export function count(value: number): string {
  return whole.format(Math.round(value));
}

/** Parses a whole number, with or without the commas of {@link count}. Returns undefined for any other text. */
export function parseCount(text: string): number | undefined {
  const value = Number(text.replaceAll(',', ''));
  return /^(?:\d+|\d{1,3}(?:,\d{3})+)$/.test(text.trim()) && Number.isSafeInteger(value) ? value : undefined;
}

/** Formats a count with its noun: `1 key`, `2 keys`. */
export function counted(value: number, noun: string, nouns = `${noun}s`): string {
  return `${count(value)} ${value === 1 ? noun : nouns}`;
}

/** Formats a number with about three significant digits. */
export function short(value: number): string {
  if (value >= 100 || Number.isInteger(value)) return count(value);
  return value.toFixed(value >= 10 ? 1 : 2);
}

const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

export function size(bytes: number): string {
  const power = Math.min(units.length - 1, Math.max(0, Math.floor(Math.log2(Math.max(1, bytes)) / 10)));
  const value = bytes / 2 ** (10 * power);
  return `${power === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${units[power]}`;
}

/** Formats a latency. */
export function time(seconds: number): string {
  if (seconds >= 1) return `${short(seconds)} s`;
  return seconds >= 0.001 ? `${short(seconds * 1_000)} ms` : `${count(seconds * 1_000_000)} µs`;
}

const steps = [
  ['d', 86_400],
  ['h', 3_600],
  ['min', 60],
  ['s', 1],
] as const;

/** Formats a duration with up to two units: `2 h 5 min`. */
export function span(seconds: number): string {
  const first = steps.findIndex(([, length]) => seconds >= length);
  if (first === -1) return '0 s';
  const [unit, length] = steps[first]!;
  const amount = Math.floor(seconds / length);
  const [nextUnit, nextLength] = steps[first + 1] ?? ['', 1];
  const rest = Math.floor((seconds - amount * length) / nextLength);
  return rest > 0 && nextUnit !== '' ? `${amount} ${unit} ${rest} ${nextUnit}` : `${amount} ${unit}`;
}

/** Formats the interval between two times. Clocks of different hosts can make it negative, which counts as 0. */
export function elapsed(fromMs: number, toMs: number): string {
  const ms = Math.max(0, toMs - fromMs);
  return ms < 1_000 ? `${count(ms)} ms` : span(ms / 1_000);
}

/** Formats a duration with only its largest unit. */
export function roughly(seconds: number): string {
  const step = steps.find(([unit, length]) => unit !== 's' && seconds >= length);
  return step === undefined ? 'less than 1 min' : `${Math.floor(seconds / step[1])} ${step[0]}`;
}

/** Formats a time of day, with the date unless it is today, and the year unless it is this year. */
export function clock(at: Date, now: Date = new Date()): string {
  const isToday = at.toDateString() === now.toDateString();
  const day = isToday ? {} : ({ month: 'short', day: 'numeric' } as const);
  const year = at.getFullYear() === now.getFullYear() ? {} : ({ year: 'numeric' } as const);
  return at.toLocaleString(undefined, { ...year, ...day, hour: '2-digit', minute: '2-digit', second: '2-digit' });
}

const timeOfDay = new Intl.DateTimeFormat(undefined, { hour: 'numeric', minute: '2-digit' });
const dayAndTime = new Intl.DateTimeFormat(undefined, {
  month: 'short',
  day: 'numeric',
  hour: 'numeric',
  minute: '2-digit',
});
const dayName = new Intl.RelativeTimeFormat(undefined, { numeric: 'auto' });

/** Formats an interval in the browser's locale and time zone: `yesterday, 18:00 – 21:00`. */
export function period(from: Date, to: Date, now: Date): string {
  const days = daysBetween(from, now);
  if (days > 1 || days !== daysBetween(to, now)) return dayAndTime.formatRange(from, to);
  const times = timeOfDay.formatRange(from, to);
  return days === 0 ? times : `${dayName.format(-days, 'day')}, ${times}`;
}

/** Formats a point in time: `yesterday, 18:00`. */
export function moment(at: Date, now: Date): string {
  return period(at, at, now);
}

/** Returns the time zone of all displayed times, such as `Europe/Berlin`. */
export function timeZone(): string {
  return timeOfDay.resolvedOptions().timeZone;
}

/** Formats a time for a `datetime-local` input: `2026-06-01T18:00`. */
export function fieldTime(at: Date): string {
  return new Date(at.getTime() - 60_000 * at.getTimezoneOffset()).toISOString().slice(0, 16);
}

/** Counts the calendar days between two times. */
function daysBetween(from: Date, to: Date): number {
  const [first, last] = [from, to].map((date) => new Date(date).setHours(0, 0, 0, 0)) as [number, number];
  // A day may have 23 or 25 hours.
  return Math.round((last - first) / 86_400_000);
}
