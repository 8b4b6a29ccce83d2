import { expect, test } from 'vitest';
import { describeSearch, undirectedNotice } from './summary.ts';

const targets = ['kv/core', 'kv/fleet', 'queue/remote', 'cache/remote'] as const;

test('the summary has the faults and every reason for which the run failed', () => {
  const faults = new Map(Object.entries({ pause: 2, crash: 5 }));
  const totals = { seeds: 3, cpuSeconds: 4, replays: ['sim 7'], unreachedCount: 1, faults, virtualSeconds: 1_200 };
  expect(describeSearch(totals).split('\n')).toEqual([
    'Ran 3 seeds in 4.0 s of CPU time: 2 passed, 1 failed.',
    'The passing seeds injected 7 scheduled faults in 1,200 simulated seconds.',
    'Most frequent faults: crash (5), pause (2).',
    'The run failed, because it never reached 1 "sometimes" assertion.',
    'Replay a failure with: sim 7',
  ]);
});

test('a search that ends during its survey says so, and suggests workloads', () => {
  expect(undirectedNotice(2, targets, { 'kv/core': 0.5, 'queue/remote': 1.5 }, 'cpu-seconds')?.split('\n')).toEqual([
    '--changed ran out of time before directing its search: it had only surveyed 2 of 3 workloads, with one seed each.',
    'Raise --cpu-seconds, or name a workload with --workload.',
    'Workloads that execute the changed files include: queue, kv.',
  ]);
});

test('a search is directed from the first seed after its survey, or if it has only one workload', () => {
  expect(undirectedNotice(3, targets, {}, 'seeds')).toContain('ran out of seeds');
  expect(undirectedNotice(4, targets, {}, 'seeds')).toBeUndefined();
  expect(undirectedNotice(1, targets.slice(0, 2), {}, 'seeds')).toBeUndefined();
});
