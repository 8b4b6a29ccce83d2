import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from '../cluster/sim-cluster.ts';
import { FaultInjector } from './injector.ts';

test('ends a condition on a member that has left the cluster', () => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: memberDefaults });
  const injector = new FaultInjector(cluster);
  const removed = cluster.members.pop()!;
  injector.hold({ members: [removed], apply: () => (removed.conditions.isDiskFull = true) }, 100);
  expect(removed.conditions.isDiskFull).toBe(true);
  injector.heal();
  expect(removed.conditions.isDiskFull).toBe(false);
});
