import { sleep } from '@quorate/base';
import { RpcError, Session } from '@quorate/client';
import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from '../cluster/sim-cluster.ts';
import { FaultInjector } from '../faults/injector.ts';
import { planFaults } from '../faults/plan.ts';
import { appFaults } from './app-faults.ts';
import type { AppContext, SimApp } from './sim-app.ts';
import { appsOf } from './sim-apps.ts';

function startCluster(seed = 1): SimCluster {
  const cluster = new SimCluster({ seed, size: 3, config: memberDefaults });
  cluster.start();
  return cluster;
}

/** Runs `main` in an application until it returns. */
async function runApp(cluster: SimCluster, main: (context: AppContext, app: SimApp) => Promise<void>): Promise<void> {
  const app: SimApp = appsOf(cluster).add({ name: 'app', main: (context) => main(context, app) });
  await cluster.runUntil('the application', () => app.isDone, 120_000);
}

test('applies a write whose response is lost, and reports that it was sent', async () => {
  const cluster = startCluster();
  await runApp(cluster, async ({ db, clock }, app) => {
    await db.kv.put('app/k', 'first');
    app.cut(1_000, undefined, 'responses');
    const call = { timeoutMs: 500, retry: 'never' } as const;
    const failure = await db.kv.put('app/k', 'second', {}, call).catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(RpcError);
    expect(failure).toMatchObject({ details: 'context deadline exceeded', sent: true });
    await sleep(clock, 1_000);
    expect(String((await db.kv.get('app/k')).kvs[0]?.value)).toBe('second');
  });
});

test('resumes a watch after its connection is reset and its member crashes', async () => {
  const cluster = startCluster();
  const seen: string[] = [];
  await runApp(cluster, async ({ db }, app) => {
    const { header } = await db.kv.put('app/k', '0');
    for await (const update of db.watch('app/k', { startRevision: header.revision })) {
      if (update.kind !== 'events') continue;
      seen.push(...update.events.map(({ kv }) => String(kv.value)));
      if (seen.length === 5) return;
      await db.kv.put('app/k', String(seen.length));
      if (seen.length === 2) app.resetConnections();
      if (seen.length === 3) for (const member of cluster.members) member.crash('process');
      cluster.start();
      await db.kv.get('app/k');
    }
  });
  expect(seen).toEqual(['0', '1', '2', '3', '4']);
});

test('expires the session of a paused process', async () => {
  await runApp(startCluster(), async ({ db, clock }, app) => {
    const session = await Session.open(db, { ttl: 2 });
    await sleep(clock, 5_000);
    expect(session.isAlive).toBe(true);
    app.pause(5_000);
    await sleep(clock, 1);
    expect(session.isAlive).toBe(false);
    expect((await db.lease.timeToLive(session.lease)).ttl).toBe(-1);
  });
});

test('draws the same lease ids at the same times for one seed, under faults', async () => {
  const leasesOf = async (seed: number): Promise<string[]> => {
    const cluster = startCluster(seed);
    const leases: string[] = [];
    appsOf(cluster).add({
      name: 'app',
      main: async ({ db, clock }) => {
        for (;;) {
          const session = await Session.open(db).catch(() => undefined);
          leases.push(`${session?.lease} at ${cluster.scheduler.nowMs}`);
          await sleep(clock, 500);
        }
      },
    });
    new FaultInjector(cluster).schedule(planFaults(cluster.random, { types: appFaults, count: 4, durationMs: 8_000 }));
    await cluster.run(15_000);
    return leases;
  };
  const first = await leasesOf(7);
  expect(first.length).toBeGreaterThan(2);
  expect(await leasesOf(7)).toEqual(first);
  expect(await leasesOf(8)).not.toEqual(first);
});
