/** Parses Go duration strings such as `1h15m30.5s` and `2.5ms`, which etcd's flags use. */

const nanosByUnit: ReadonlyMap<string, number> = new Map([
  ['ns', 1],
  ['us', 1e3],
  // Both the micro sign and the Greek letter mu are accepted.
  ['\u00b5s', 1e3],
  ['\u03bcs', 1e3],
  ['ms', 1e6],
  ['s', 1e9],
  ['m', 60e9],
  ['h', 3600e9],
]);

/** An invalid duration string. The message matches Go's time.ParseDuration. */
export class DurationError extends Error {
  constructor(problem: string, quotedText: string) {
    super(`time: ${problem} duration ${quotedText}`);
    this.name = 'DurationError';
  }
}

/** Parses a duration into milliseconds. Throws DurationError, using `quote` to quote the input. */
export function parseGoDuration(text: string, quote: (part: string) => string = JSON.stringify): number {
  const sign = /^[+-]/.exec(text)?.[0] ?? '';
  let rest = text.slice(sign.length);
  if (rest === '0') return 0;
  if (rest === '') throw new DurationError('invalid', quote(text));
  let nanos = 0;
  while (rest !== '') {
    const part = /^(\d+\.?\d*|\.\d+)([^\d.]*)/.exec(rest);
    if (part === null) throw new DurationError('invalid', quote(text));
    const unit = part[2]!;
    if (unit === '') throw new DurationError('missing unit in', quote(text));
    const scale = nanosByUnit.get(unit);
    if (scale === undefined) throw new DurationError(`unknown unit ${quote(unit)} in`, quote(text));
    nanos += Number(part[1]) * scale;
    rest = rest.slice(part[0].length);
  }
  return (sign === '-' ? -nanos : nanos) / 1e6;
}
