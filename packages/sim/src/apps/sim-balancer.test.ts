import { sleep } from '@quorate/base';
import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { AppContext, SimApp } from './sim-app.ts';
import { appsOf } from './sim-apps.ts';
import { SimBalancer } from './sim-balancer.ts';

async function startCluster(ejectAfterMs: number): Promise<{ cluster: SimCluster; balancer: SimBalancer }> {
  const cluster = new SimCluster({ seed: 1, size: 3, config: memberDefaults });
  const balancer = new SimBalancer(cluster, cluster.fork('balancer'), ejectAfterMs);
  appsOf(cluster).balancers.set('lb', balancer);
  cluster.start();
  await cluster.run(5_000);
  return { cluster, balancer };
}

function routes(balancer: SimBalancer): string[] {
  return Array.from({ length: 300 }, () => balancer.route('app'));
}

function offered(balancer: SimBalancer): string[] {
  return [...new Set(routes(balancer))].sort();
}

function isolate(cluster: SimCluster, member: SimMember): void {
  const others = cluster.members.filter((other) => other !== member);
  cluster.network.partition([member], others);
}

async function runApp(cluster: SimCluster, main: (context: AppContext, app: SimApp) => Promise<void>): Promise<void> {
  const app: SimApp = appsOf(cluster).add({ name: 'app', main: (context) => main(context, app) });
  await cluster.runUntil('the application', () => app.isDone, 120_000);
}

test.for([
  [10_000, ['m2', 'm3']],
  [Number.POSITIVE_INFINITY, ['m1', 'm2', 'm3']],
] as const)('offers an isolated member until it has been unhealthy for %d ms', async ([ejectAfterMs, expected]) => {
  const { cluster, balancer } = await startCluster(ejectAfterMs);
  isolate(cluster, cluster.members[0]!);
  await cluster.run(9_000);
  expect(offered(balancer)).toEqual(['m1', 'm2', 'm3']);
  await cluster.run(9_000);
  expect(offered(balancer)).toEqual(expected);
});

test('offers all members if none is healthy', async () => {
  const { cluster, balancer } = await startCluster(1_000);
  for (const member of cluster.members) member.crash('process');
  await cluster.run(2_000);
  expect(offered(balancer)).toEqual(['m1', 'm2', 'm3']);
});

test('sends a client to the same member at most three times in a row', async () => {
  const { balancer } = await startCluster(1_000);
  const text = routes(balancer).join('');
  expect(text).toMatch(/(m\d)\1{2}/);
  expect(text).not.toMatch(/(m\d)\1{3}/);
});

test('a connection stays with its member, even an ejected one, and the next one reaches another', async () => {
  const { cluster } = await startCluster(1_000);
  await runApp(cluster, async ({ db, clock }, app) => {
    const memberId = async (): Promise<bigint> => (await db.rpc.maintenance.status({})).header!.memberId;
    expect(db.endpoints).toEqual(['http://lb:2379']);
    const first = await memberId();
    isolate(cluster, cluster.members.find(({ id }) => id === first)!);
    await sleep(clock, 10_000);
    expect(await memberId()).toBe(first);
    app.resetConnections();
    await sleep(clock, 100);
    expect(await memberId()).not.toBe(first);
  });
});
