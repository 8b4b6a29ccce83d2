import { expect, test } from 'vitest';
import { type Round, type Sample, summarize } from './report.ts';

const turns = (rates: readonly number[]): Sample[] => rates.map((perSecond) => ({ perSecond, cpuMicros: 1, p99Ms: 2 }));

/** A round of six turns, during which the host's speed doubles. */
function roundWith(percent: number): Round {
  const speeds = [1, 1, 1, 2, 2, 2];
  return new Map([
    ['default', turns(speeds.map((speed) => speed * percent))],
    ['baseline', turns(speeds.map((speed) => speed * 100))],
  ]);
}

test('reports the median and the confidence interval of the ratios of the rounds', () => {
  const results = summarize([90, 110, 100, 100, 95, 105].map(roundWith));
  expect(results.default).toMatchObject({ toBaseline: 1, interval: [0.9, 1.1], toRedis: undefined });
});

test('derives no confidence interval from the turns of a single round', () => {
  expect(summarize([roundWith(90)]).default).toMatchObject({ toBaseline: 0.9, interval: undefined });
});
