import { SeededRandom, sleep } from '@quorate/base';
import { expect, test } from 'vitest';
import { appFaults } from '../apps/app-faults.ts';
import { connectionFaults } from '../apps/connection-faults.ts';
import { appsOf } from '../apps/sim-apps.ts';
import { HostClock } from '../cluster/host-clock.ts';
import { SimProcess } from '../cluster/process.ts';
import { SimCluster } from '../cluster/sim-cluster.ts';
import type { EventSource } from '../process-events.ts';
import { ClientTriggers } from './client-triggers.ts';
import { type FaultContext, FaultInjector } from './injector.ts';
import { addClientTriggers, planFaults } from './plan.ts';
import { processFaults } from './process-faults.ts';
import { untilTimerMs } from './timer-races.ts';

const sources: readonly EventSource[] = ['request', 'response', 'timer', 'write'];
const newCluster = (): SimCluster => new SimCluster({ seed: 1, size: 1, config: {} });

test('a rare timer triggers about as many faults as one that is 100 times as frequent', async () => {
  const cluster = newCluster();
  const { scheduler } = cluster;
  const triggers = new ClientTriggers(cluster);
  const clock = new HostClock(scheduler).forProcess(new SimProcess(scheduler).guard);
  const repeat = (delayMs: number): void => void clock.after(delayMs, () => repeat(delayMs));
  clock.soon(() => [2, 200].map(repeat));
  const fired: string[] = [];
  for (let i = 0; i < 200; i++)
    scheduler.after(5_000 + 50 * i, () => triggers.wait('timer', i, ({ text }) => fired.push(text)));

  await cluster.run(30_000);

  const rareShare = fired.filter((text) => text === 'a timer of 200 ms').length / fired.length;
  expect(rareShare).toBeGreaterThan(0.3);
  expect(rareShare).toBeLessThan(0.6);
});

test.each(
  sources.flatMap((source) => [
    [source, 'pause', 'm1 pauses'],
    [source, 'app-pause', 'writer pauses'],
    ...(source === 'write' ? [] : [[source, 'message-reset', 'a connection of writer is reset']]),
  ]) as [EventSource, string, string][],
)('a %s triggers the fault %s', async (clientTrigger, name, text) => {
  const cluster = newCluster();
  const type = [...processFaults, ...appFaults, ...connectionFaults].find((one) => one.name === name)!;
  new FaultInjector(cluster).schedule([{ id: 0, atMs: 2_000, type, seed: 2, clientTrigger }]);
  cluster.start();
  appsOf(cluster).add({
    name: 'writer',
    main: async ({ db, clock }) => {
      for (; ; await sleep(clock, 100)) await db.kv.put('key', '').catch(() => {});
    },
  });

  await cluster.run(5_000);

  const event = clientTrigger === 'write' ? 'the put of "key"' : `a .*${clientTrigger}`;
  expect(cluster.trace.timeline()).toMatch(new RegExp(`\\* ${text}.* \\(trigger: ${event}`));
});

test('a duration ends close to a pending timer of the process, and ignores a canceled one', async () => {
  const cluster = newCluster();
  new ClientTriggers(cluster);
  const process = new SimProcess(cluster.scheduler);
  const clock = new HostClock(cluster.scheduler).forProcess(process.guard);
  clock.soon(() => [900, 300].map((delayMs) => clock.after(delayMs, () => {}))[1]!.cancel());
  await cluster.run(100);
  const context = { cluster, random: new SeededRandom(1), origin: { process } } as unknown as FaultContext;

  const offsets = Array.from({ length: 50 }, () => untilTimerMs(context, 1_000)! - 800);

  expect(new Set(offsets.map(Math.sign))).toEqual(new Set([-1, 0, 1]));
  expect(Math.max(...offsets.map(Math.abs))).toBeLessThanOrEqual(20);
  expect(untilTimerMs(context, 500)).toBeUndefined();
});

test('plans pair every source of events with every fault type, and keep the fault numbers unique', () => {
  const random = new SeededRandom(1);
  const durationMs = 5_000;
  const plans = Array.from({ length: 1_000 }, () => {
    const plan = planFaults(random, { types: processFaults, count: 5, durationMs });
    return addClientTriggers(random, plan, { types: connectionFaults, durationMs });
  });
  const pairs = plans.flat().flatMap(({ clientTrigger, type }) => (clientTrigger ? [clientTrigger + type.name] : []));
  expect(new Set(pairs).size).toBe(sources.length * (processFaults.length + connectionFaults.length));
  for (const plan of plans) expect(new Set(plan.map(({ id }) => id)).size).toBe(plan.length);
});
