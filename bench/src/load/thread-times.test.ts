import { expect, test } from 'vitest';
import { secondsOf, ThreadTimes } from './thread-times.ts';

test('sums user and system time, even if the thread name contains parentheses', () => {
  const after = '1 1 1 0 -1 0 0 0 0 0 250 50 7 9 20 0';
  expect(secondsOf(`42 (a) b) S ${after}`)).toBe(3);
});

test.runIf(process.platform === 'linux')('counts the CPU time used between begin and end', () => {
  const work = (ms: number): void => {
    const endMs = process.cpuUsage().user / 1_000 + ms;
    while (process.cpuUsage().user / 1_000 < endMs);
  };
  const times = new ThreadTimes([process.pid]);
  expect(times.busiest).toEqual({ thread: 0, member: 0 });
  times.begin();
  times.end();
  const none = times.busiest.member;
  work(100);
  times.begin();
  work(100);
  times.end();
  expect(times.busiest.member).toBeGreaterThan(none);
  expect(times.busiest.thread).toBeGreaterThan(0);
});
