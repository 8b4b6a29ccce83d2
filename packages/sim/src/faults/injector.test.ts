import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from '../cluster/sim-cluster.ts';
import { type FaultContext, FaultInjector } from './injector.ts';

test('ends a condition on a member that has left the cluster', () => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: memberDefaults });
  const injector = new FaultInjector(cluster);
  const removed = cluster.members.pop()!;
  injector.hold({ members: [removed], apply: () => (removed.conditions.isDiskFull = true) }, 100);
  expect(removed.conditions.isDiskFull).toBe(true);
  injector.heal();
  expect(removed.conditions.isDiskFull).toBe(false);
});

test('strikes a member during its recovery, with a fault that waits for one', async () => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: memberDefaults });
  const injector = new FaultInjector(cluster);
  const struck: [name: string, atMs: number][] = [];
  const inject = ({ victim }: FaultContext): undefined => void struck.push([victim.name, cluster.scheduler.nowMs]);
  cluster.start();
  injector.schedule([{ id: 0, atMs: 0, type: { name: 'second', weight: 1, inject }, seed: 3, trigger: 'recovery' }]);
  injector.impose(cluster.members[1]!, { isPaused: true }, 100);
  await cluster.run(500);
  expect(struck).toEqual([['m2', 108]]);
});

test('keeps a condition after the faults have ended, until its owner ends it', () => {
  const cluster = new SimCluster({ seed: 1, size: 1, config: memberDefaults });
  const injector = new FaultInjector(cluster);
  const { conditions } = cluster.members[0]!;
  const repair = injector.keep(() => (conditions.isDiskFull = true));
  injector.heal();
  expect(conditions.isDiskFull).toBe(true);
  repair();
  expect(conditions.isDiskFull).toBe(false);
});
