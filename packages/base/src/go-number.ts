/** Parses integers like Go's strconv, which etcd's flags and arguments use. */

const patterns: Readonly<Record<number, RegExp>> = {
  2: /^[01]+$/,
  8: /^[0-7]+$/,
  10: /^[0-9]+$/,
  16: /^[0-9a-fA-F]+$/,
};
const prefixes: Readonly<Record<number, string>> = { 2: '0b', 8: '0o', 10: '', 16: '0x' };
const radixes: Readonly<Record<string, number>> = { x: 16, o: 8, b: 2 };

/**
 * Parses an unsigned integer, or returns undefined if `text` is invalid. With base 0, the prefix
 * (0x, 0o, 0b or a leading 0) selects the base and underscores are allowed.
 */
export function parseGoDigits(text: string, base: 0 | 10 | 16 = 0): bigint | undefined {
  const { digits, radix } = base === 0 ? byPrefix(text) : { digits: text, radix: base };
  return patterns[radix]!.test(digits) ? BigInt(`${prefixes[radix]}${digits}`) : undefined;
}

function byPrefix(text: string): { digits: string; radix: number } {
  const prefixed = /^0([xXoObB])_?(.*)$/s.exec(text);
  const radix = prefixed === null ? (/^0[0-9_]/.test(text) ? 8 : 10) : radixes[prefixed[1]!.toLowerCase()]!;
  const digits = prefixed?.[2] ?? text;
  // Underscores are valid only between digits. Misplaced ones are kept so that validation fails.
  return { digits: /^_|__|_$/.test(digits) ? digits : digits.replaceAll('_', ''), radix };
}
