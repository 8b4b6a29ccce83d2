import { expect, test } from 'vitest';
import { medianInterval } from './report.ts';

test.each([
  [0, undefined],
  [5, undefined],
  [6, [1, 6]],
  [9, [2, 8]],
  [20, [6, 15]],
  [100, [40, 61]],
])('the median interval of %i values has the ranks of the sign test', (length, ranks) => {
  expect(medianInterval(Array.from({ length }, (_, i) => length - i))).toEqual(ranks);
});
