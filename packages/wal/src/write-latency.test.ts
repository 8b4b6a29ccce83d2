import { expect, test } from 'vitest';
import { WriteLatencyTracker } from './write-latency.ts';

test('counts slow writes over the last two minutes', () => {
  const latency = new WriteLatencyTracker();
  for (const tookMs of [2, 3, 400]) latency.wrote(100_000, tookMs);
  expect(latency.recent(100_000)).toEqual({ writes: 3, slow: 1, longestMs: 400, tookMs: 405 });
  latency.wrote(170_000, 150);
  expect(latency.recent(200_000)).toEqual({ writes: 4, slow: 2, longestMs: 400, tookMs: 555 });
  expect(latency.recent(235_000)).toEqual({ writes: 1, slow: 1, longestMs: 150, tookMs: 150 });
  expect(latency.recent(400_000)).toEqual({ writes: 0, slow: 0, longestMs: 0, tookMs: 0 });
});
