import { expect, test } from 'vitest';
import { workloadTypes } from '../workloads/workload-types.ts';
import { drawWorkloads, kindsFor } from './seed-kinds.ts';

const seeds = Array.from({ length: 50 }, (_, i) => i + 1);

test('a seed runs its main workload in every kind that the workload allows', () => {
  for (const type of workloadTypes)
    for (const kind of kindsFor(type.name)) expect(drawWorkloads(1, kind, [type.name])).toContain(type);
});

test.for(['client-calm', 'client-queue'])('a remote seed of %s has one client workload', (main) => {
  for (const seed of seeds)
    expect(drawWorkloads(seed, 'remote', [main]).filter(({ isModifier }) => !isModifier)).toHaveLength(1);
});

test('the seeds of a topology combine up to three client workloads', () => {
  const counts = seeds.map(
    (seed) => drawWorkloads(seed, 'embedded', []).filter(({ isModifier }) => !isModifier).length,
  );
  // The topology is a workload too.
  expect(new Set(counts)).toEqual(new Set([2, 3, 4]));
});
