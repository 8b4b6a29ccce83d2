import { expect, test } from 'vitest';
import { parseGoDuration } from './go-duration.ts';

test.each([
  ['0', 0],
  ['5s', 5_000],
  ['2h', 7_200_000],
  ['1h15m30.5s', 4_530_500],
  ['1.5h', 5_400_000],
  ['300ms', 300],
  ['.5s', 500],
  ['1.s', 1_000],
  ['2us', 0.002],
  ['2\u00b5s', 0.002],
  ['2\u03bcs', 0.002],
  ['10ns', 0.00001],
  ['-1s', -1_000],
  ['+1s', 1_000],
])('parses %s as %d ms', (text, ms) => {
  expect(parseGoDuration(text)).toBeCloseTo(ms, 9);
});

test.each([
  ['', 'time: invalid duration ""'],
  ['soon', 'time: invalid duration "soon"'],
  ['5', 'time: missing unit in duration "5"'],
  ['1s5', 'time: missing unit in duration "1s5"'],
  ['5parsecs', 'time: unknown unit "parsecs" in duration "5parsecs"'],
  ['5constructor', 'time: unknown unit "constructor" in duration "5constructor"'],
  ['5 s', 'time: unknown unit " s" in duration "5 s"'],
  ['1h-5m', 'time: unknown unit "h-" in duration "1h-5m"'],
  ['-', 'time: invalid duration "-"'],
  ['.s', 'time: invalid duration ".s"'],
])('rejects %j', (text, message) => {
  expect(() => parseGoDuration(text)).toThrow(message);
});
