import { ManualClock } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { RequestTimeout } from './request-timeout.ts';

test('a request is overdue once the member has run for the timeout, however long and often it pauses', () => {
  const gapMs = fc.oneof(fc.integer({ min: 0, max: 1_000 }), fc.integer({ min: 1_001, max: 60_000 }));
  fc.assert(
    fc.property(fc.array(gapMs, { maxLength: 40, size: 'max' }), (gaps) => {
      const clock = new ManualClock(0);
      const timeout = new RequestTimeout(clock, 7_000, 1_000);
      const requests: { readonly startedMs: number; ranMs: number }[] = [];
      for (const gap of gaps) {
        requests.push({ startedMs: clock.nowMs(), ranMs: 0 });
        clock.advance(gap);
        for (const request of requests) request.ranMs += Math.min(gap, 1_000);
        expect(requests.map(({ startedMs }) => Math.max(timeout.leftMs(startedMs), 0))).toEqual(
          requests.map(({ ranMs }) => Math.max(7_000 - ranMs, 0)),
        );
      }
    }),
  );
});

test('a request that starts within a pause gets the timeout from its end', () => {
  const clock = new ManualClock(0);
  const timeout = new RequestTimeout(clock, 7_000, 1_000);
  clock.advance(20_000);
  expect(timeout.leftMs(5_000)).toBe(7_000);
});
