import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { ReplacementBackoff } from './seat-keeper.ts';

test('doubles the delay of an address with each failure, up to a limit, and forgets it in time', () => {
  const clock = new ManualClock();
  const backoff = new ReplacementBackoff(clock, 1_000);
  const secondsAfterFailure = (): number => {
    backoff.failed(['http://h1:2380/moved-1']);
    expect(backoff.isBackingOff(['http://h2:2380'])).toBe(false);
    let seconds = 0;
    for (; backoff.isBackingOff(['http://h1:2380']); seconds++) clock.advance(1_000);
    return seconds;
  };
  expect(Array.from({ length: 6 }, secondsAfterFailure)).toEqual([1, 2, 4, 8, 16, 16]);
  clock.advance(128_000);
  expect(secondsAfterFailure()).toBe(1);
});
