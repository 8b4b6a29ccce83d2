import { expect, test } from 'vitest';
import { CommitSampler } from './starvation-guard.ts';

test.each([1, 2, 7, 8, 16])('takes about 12%% of the commits of each of %i loops in lockstep', (loopCount) => {
  const sampler = new CommitSampler();
  const rounds = Array.from({ length: 400 }, () => Array.from({ length: loopCount }, () => sampler.takes(0)));
  for (let loop = 0; loop < loopCount; loop++)
    expect(rounds.filter((round) => round[loop]).length / rounds.length).toBeCloseTo(0.125, 1);
});

test('takes every commit of a slow client, and for 5 s after contention', () => {
  const sampler = new CommitSampler();
  const takesAll = (timeOf: (i: number) => number): boolean =>
    Array.from({ length: 20 }, (_, i) => sampler.takes(timeOf(i))).every(Boolean);
  expect(takesAll((i) => i)).toBe(true);
  sampler.recordContention(100);
  expect([takesAll(() => 5_099), takesAll(() => 5_100)]).toEqual([true, false]);
});
