import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { OpenTimeout } from './open-timeout.ts';

test('counts only the time in which it is not paused', () => {
  const clock = new ManualClock(0);
  const expiries: number[] = [];
  const timeout = new OpenTimeout(clock, 1_000, () => expiries.push(clock.nowMs()));
  clock.advance(400);
  timeout.pause();
  clock.advance(60_000);
  timeout.resume();
  timeout.resume();
  clock.advance(60_000);
  expect(expiries).toEqual([61_000]);
});

test('does not resume once it is canceled', () => {
  const clock = new ManualClock(0);
  let hasExpired = false;
  const timeout = new OpenTimeout(clock, 1_000, () => (hasExpired = true));
  timeout.cancel();
  timeout.resume();
  clock.advance(60_000);
  expect(hasExpired).toBe(false);
});
