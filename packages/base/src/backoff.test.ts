import { expect, test } from 'vitest';
import { type Backoff, backoffDelayMs } from './backoff.ts';

const delays = (backoff: Backoff): number[] => [0, 1, 2, 3, 5_000].map((retries) => backoffDelayMs(backoff, retries));

test('doubles the delay up to the maximum', () => {
  expect(delays({ initialMs: 50, maxMs: 300 })).toEqual([50, 100, 200, 300, 300]);
});

test('grows by a custom factor', () => {
  expect(delays({ initialMs: 8, maxMs: 100, factor: 1.5 })).toEqual([8, 12, 18, 27, 100]);
});

test('keeps a zero delay after any number of retries', () => {
  expect(delays({ initialMs: 0, maxMs: 100 })).toEqual([0, 0, 0, 0, 0]);
});
