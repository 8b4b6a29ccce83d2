import { expect, test } from 'vitest';
import { resultsPage } from './page.ts';
import { addTallies, type FaultInjectionRun, type ScenarioResult } from './results.ts';

const scenario = (): ScenarioResult => ({
  name: 'kills',
  detects: 'lost writes',
  runs: 2,
  failures: [],
  counts: {},
  times: {},
  seconds: 9,
});
const runOf = (scenarios: readonly ScenarioResult[]): FaultInjectionRun => ({
  day: '2026-12-22',
  machine: '2 cores',
  version: '1.2.3',
  commit: 'abcd1234',
  seed: 7,
  minutes: 60.4,
  scenarios,
});

test('sums the tallies in test output and ignores other lines', () => {
  const result = scenario();
  addTallies(result, 'other\ntally {"kills":40,"recovery":[300,200]}\ntally broken\n\n9 passed, 0 failed, 2 skipped\n');
  addTallies(result, ' stdout | tally {"kills":2,"recovery":[4000]}\n1 passed, 0 failed, 0 skipped\n');
  expect([result.counts, result.times]).toEqual([{ kills: 42, 'tests skipped': 2 }, { recovery: [300, 200, 4_000] }]);
});

test('reports the commit, the totals of each scenario, percentiles and failed commands', () => {
  const result = { ...scenario(), counts: { kills: 12_000 }, times: { 'time to recover': [300, 200, 4_000] } };
  const page = resultsPage(runOf([result]));
  expect(page).toContain('**quorate 1.2.3, commit abcd1234**');
  expect(page).toContain('60 minutes on 2026-12-22 (2 cores). **No test failed.**');
  expect(page).toContain('npm run fault-injection -- --minutes 60 --seed 7');
  expect(page).toContain('| kills | lost writes | 2 | 12,000 kills | 0 |');
  expect(page).toContain('p50 300 ms, p90 4000 ms, maximum 4000 ms');

  const failed = resultsPage(runOf([{ ...result, failures: ['SEED=7 npx vitest run a'] }]));
  expect(failed).toContain('**1 test run failed.**');
  expect(failed).toContain('```sh\nSEED=7 npx vitest run a\n```');
});
