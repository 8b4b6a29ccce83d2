import { expect, test } from 'vitest';
import { summarizeNetwork } from './network-report.ts';

test('reports the median of the rounds for each server separately', () => {
  const took = { perSecond: 1, p99Ms: 9, maxMs: 9 };
  const samples = [1, 5, 2].map((p50Ms) => ({ ...took, name: 'fast', kind: 'kvd' as const, p50Ms }));
  expect(summarizeNetwork([...samples, { ...took, name: 'fast', kind: 'etcd', p50Ms: 4 }])).toEqual([
    { name: 'fast', figures: { etcd: { ...took, p50Ms: 4 }, kvd: { ...took, p50Ms: 2 } } },
  ]);
});
