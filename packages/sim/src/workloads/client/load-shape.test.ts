import { expect, test } from 'vitest';
import { type LoadShape, steadyLoad, untilActiveMs } from './load-shape.ts';

const load: LoadShape = {
  ...steadyLoad,
  bursts: { periodMs: 1_000, activeMs: 250 },
  idle: { atMs: 2_000, forMs: 5_000, holds: false },
};

test.for([
  [249, 0],
  [250, 750],
  [1_000, 0],
  [2_000, 5_000],
  [6_999, 1],
  [7_000, 0],
])('work that is due at %i ms waits for %i ms', ([nowMs, waitMs]) => {
  expect(untilActiveMs(load, nowMs!)).toBe(waitMs);
  expect(untilActiveMs(steadyLoad, nowMs!)).toBe(0);
});
