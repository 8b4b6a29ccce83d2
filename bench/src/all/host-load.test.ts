import { expect, test } from 'vitest';
import { othersShare, ticksOf } from './host-load.ts';

const stat = (user: number, idle: number): string => `cpu  ${user} 20 30 ${idle} 40 5 6 10 0 0\ncpu0 1 2 3 4\n`;
/** utime, stime, cutime and cstime are fields 14 to 17. */
const self = (ticks: string): string => `17 (node (a b)) S 1 17 17 0 -1 4194560 9 0 0 0 ${ticks} 20 0 11 0 99\n`;

test('excludes the CPU time of the benchmark and its exited children', () => {
  const before = ticksOf(stat(100, 800), self('10 1 5 4'));
  expect(before).toEqual({ all: 1_000, busy: 160, own: 20 });
  expect(othersShare(before, ticksOf(stat(200, 1_700), self('20 1 85 14')))).toBe(0);
  expect(othersShare(before, ticksOf(stat(500, 1_400), self('20 1 85 14')))).toBe(0.3);
});
