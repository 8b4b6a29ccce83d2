import { sleep } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { KvError } from '@quorate/proto';
import { expect, test } from 'vitest';
import { overdueRevoked } from './overdue-wait.ts';

/** The leader responds after a second. Both counts are functions of the elapsed seconds. */
test.for<[string, (second: number) => number | 'timeout', (second: number) => number, [boolean, number]]>([
  ['skips the wait without deadlines', () => 9, () => 0, [true, 0]],
  ['does not wait for a leader that knows no deadlines', () => 0, () => 9, [true, 1]],
  ['waits for a backlog as long as it shrinks', (second) => 60 - second, () => 99, [true, 60]],
  ['counts local progress while requests fail', () => 'timeout', (second) => 21 - second, [true, 21]],
  ['gives up without progress', () => 9, () => 9, [false, 8]],
])('%s', async ([, overdueAt, localAt, expected]) => {
  const clock = new ManualClock(0);
  const second = (): number => Math.floor(clock.nowMs() / 1_000);
  const waiting = overdueRevoked({
    clock,
    reads: { confirm: (done) => done(undefined) },
    deadlineCount: () => localAt(second()),
    queryOverdue: async () => {
      await sleep(clock, 1_000);
      const overdue = overdueAt(second());
      if (overdue === 'timeout') throw new KvError('timeout');
      return overdue;
    },
    stopping: () => false,
    stallMs: 7_000,
  });
  expect([await clock.settle(waiting), second()]).toEqual(expected);
});
