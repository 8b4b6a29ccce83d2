import { expect, test } from 'vitest';
import { workloadTypes } from '../workloads/workload-types.ts';
import { drawKind, drawWorkloads, seedKinds } from './seed-kinds.ts';

const seeds = Array.from({ length: 500 }, (_, i) => i + 1);

test('consecutive seeds draw every workload', () => {
  const drawn = seeds.flatMap((seed) => drawWorkloads(seed, drawKind(seed, seedKinds), []));
  expect(workloadTypes.filter((type) => !drawn.includes(type))).toEqual([]);
});

test.for([undefined, 'client-calm', 'client-queue'])('a remote seed has one client workload (%s)', (required) => {
  for (const seed of seeds.slice(0, 50))
    expect(drawWorkloads(seed, 'remote', [required]).filter(({ isModifier }) => !isModifier)).toHaveLength(1);
});
