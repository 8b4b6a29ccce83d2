import { expect, test } from 'vitest';
import { Reach } from './reach.ts';

const reach = new Reach();
reach.add('kv/core', { 'calls.ts': [0], 'queue.ts': [] });
reach.add('queue/remote', { 'calls.ts': [0], 'queue.ts': [0, 1] });
reach.add('fleet/fleet', { 'calls.ts': [], 'queue.ts': [0] });
reach.add('fleet/fleet', { 'calls.ts': [], 'queue.ts': [] });

test('each point has one share, so code that few workloads execute attracts the search', () => {
  const points = [
    { file: 'calls.ts', unit: 0 },
    { file: 'queue.ts', unit: 1 },
  ];
  expect(reach.weightsFor(points)).toEqual({ 'kv/core': 0.5, 'queue/remote': 1.5 });
});

test.for([7, undefined])('unit %s, which never ran, goes to the targets that execute its file', (unit) => {
  expect(reach.weightsFor([{ file: 'queue.ts', unit }])).toEqual({ 'queue/remote': 2 / 3, 'fleet/fleet': 1 / 3 });
});

test('explores new workloads, and the other kinds of only those that execute the change', () => {
  const targets = ['kv/core', 'kv/fleet', 'queue/remote', 'queue/fleet', 'cache/remote'] as const;
  expect(reach.exploringWeightsFor([{ file: 'queue.ts', unit: 1 }], targets)).toEqual({
    'kv/fleet': 0,
    'queue/remote': 1,
    'queue/fleet': 1,
    'cache/remote': 1,
  });
});
