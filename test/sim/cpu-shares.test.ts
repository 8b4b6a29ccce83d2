import { expect, test } from 'vitest';
import { CpuShares, type Target, type Weights } from './cpu-shares.ts';

const costs: Weights = { 'kv/core': 1, 'queue/remote': 0.5, 'queue/fleet': 5, 'standby/standby': 4 };

/** Returns the percentage of 10,000 CPU seconds that each target gets. */
function percentages(weights?: Weights): Weights {
  const shares = new CpuShares(Object.keys(costs) as Target[], 0);
  const spent = new Map<Target, number>();
  for (let total = 0; total < 10_000; ) {
    const target = shares.next(weights);
    shares.charge(target, costs[target]!);
    spent.set(target, (spent.get(target) ?? 0) + costs[target]!);
    total += costs[target]!;
  }
  return Object.fromEntries([...spent].map(([target, seconds]) => [target, Math.round(seconds / 100)]));
}

test.for([undefined, { 'kv/core': 0 }])('workloads get equal CPU time, and so do their kinds (%j)', (weights) => {
  expect(percentages(weights)).toEqual({ 'kv/core': 33, 'queue/remote': 17, 'queue/fleet': 17, 'standby/standby': 33 });
});

test('weights divide the CPU time, and exclude the other targets', () => {
  expect(percentages({ 'kv/core': 1, 'queue/fleet': 3 })).toEqual({ 'kv/core': 25, 'queue/fleet': 75 });
});
