/** Queues, schedules, sessions and caches that processes of earlier releases share with new ones. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import * as cache from '@quorate/recipes/cache';
import * as sessions from '@quorate/recipes/fastify-session';
import { type Job, Queue } from '@quorate/recipes/queue';
import * as scheduler from '@quorate/recipes/scheduler';
import type * as quorate from 'quorate';
import { Client, open } from 'quorate';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { releasedBuild } from '../support/released.ts';

const soon = { timeout: 30_000 };
const everySecond = { cron: '* * * * * *', missed: 'all' } as const;
const keep = { keepResultMs: 600_000 };
const range = (from: number, count: number): number[] => Array.from({ length: count }, (_, i) => from + i);

for (const [version, commit] of Object.entries({ '0.9.0': '514571d9', '0.10.0': 'af4bd500', '0.11.0': 'ab931549' })) {
  const released = releasedBuild(commit);
  const hasResults = version !== '0.9.0';

  describe.skipIf(released === undefined)(`with data and processes of ${version} (needs the git history)`, () => {
    let dataDir: string;
    let db: quorate.Quorate;
    let oldClient: Client;
    let newClient: Client;
    let OldQueue: typeof Queue;
    let oldScheduler: typeof scheduler;
    const runs: number[] = [];
    const run = ({ dueAt }: scheduler.Run): void => void runs.push(dueAt.getTime() / 1_000);
    const twoMoreRuns = (count = runs.length + 2): Promise<boolean> => vi.waitUntil(() => runs.length >= count, soon);

    /** Leaves a dead job, and an active job whose worker stays registered until it is revoked. */
    async function leaveUnfinished(queue: Queue<number>, [dead, active]: readonly [number, number]): Promise<void> {
      let isActive = false;
      const handler = (job: Job<number>): unknown => {
        if (job.data === dead) throw new Error('failed');
        if (job.data !== active) return job.snooze(1);
        isActive = true;
        return new Promise(() => {});
      };
      const before = (await queue.counts()).dead;
      await queue.add(dead, { id: `${dead}`, attempts: 1, priority: 9 });
      await queue.add(active, { backoffMs: 1, priority: 9 });
      const worker = queue.work(handler, { concurrency: 2, ttl: 600, onFailed() {}, onProblem() {} });
      await vi.waitUntil(async () => isActive && (await queue.counts()).dead > before, soon);
      void worker.close();
    }

    beforeAll(async () => {
      const old = await released!.load<typeof quorate>('quorate');
      OldQueue = (await released!.load<{ Queue: typeof Queue }>('parts/queue')).Queue;
      oldScheduler = await released!.load<typeof scheduler>('parts/scheduler');
      dataDir = mkdtempSync(join(tmpdir(), 'quorate-recipes-'));
      const oldDb = await old.open({ dataDir });
      const ticks = oldScheduler.schedule(oldDb, 'tick', everySecond, run);
      const queue = new OldQueue<number>(oldDb, 'tasks');
      await leaveUnfinished(queue, [-1, -2]);
      await queue.addAll(range(0, 40), { backoffMs: 1 });
      await queue.addAll(range(40, 40), { backoffMs: 1, delayMs: 1, priority: 2 });
      await oldDb.kv.txn({ success: range(80, 20).flatMap((n) => queue.prepare(n, { backoffMs: 1 }).ops) });
      if (hasResults) {
        const reports = new OldQueue<string>(oldDb, 'reports');
        const worker = reports.work(({ data }) => data);
        await reports.result(await reports.add('stored', { id: 'stored', ...keep }));
        await worker.close();
      }
      await twoMoreRuns();
      await ticks.close();
      await oldDb.close();

      db = await open({ dataDir, listenClientUrls: ['http://127.0.0.1:0'] });
      const endpoints = [`127.0.0.1:${db.clientPorts[0]}`];
      oldClient = new old.Client({ endpoints });
      newClient = new Client({ endpoints });
    });
    afterAll(async () => {
      oldClient.close();
      newClient.close();
      await db.close();
      rmSync(dataDir, { recursive: true });
    });

    test('old and new workers process the jobs of both', async () => {
      const queues = { old: new OldQueue<number>(oldClient, 'tasks'), new: new Queue<number>(db, 'tasks') };
      await leaveUnfinished(queues.new, [-3, -4]);
      const { kvs: lostWorkers } = await db.kv.get('queue/tasks/worker/', { prefix: true });
      expect([await queues.new.retry('-1'), await queues.old.retry('-3')]).toEqual([true, true]);
      await queues.old.addAll(range(100, 30), { backoffMs: 1 });
      await queues.new.addAll(range(130, 30), { backoffMs: 1, attemptTimeoutMs: 60_000 });
      await db.kv.txn({ success: range(160, 40).flatMap((n) => queues.new.prepare(n, { backoffMs: 1 }).ops) });
      const done: number[] = [];
      const busy = new Set<string>();
      const workers = Object.entries(queues).map(([name, queue]) =>
        queue.work(async ({ data, attempt }) => {
          if (data >= 0 && data % 10 === 0 && attempt === 1) throw new Error('failed');
          done.push(data);
          // Keeps one version from doing all the work.
          if (busy.add(name).size < 2) await expect.poll(() => busy.size, soon).toBe(2);
        }),
      );
      for (const { lease } of lostWorkers) await db.lease.revoke(lease);
      await expect.poll(() => queues.old.counts(), soon).toEqual({ ready: 0, delayed: 0, active: 0, dead: 0 });
      await Promise.all(workers.map((worker) => worker.close()));
      expect([done.sort((a, b) => a - b), busy.size]).toEqual([range(-4, 204), 2]);
    });

    if (hasResults)
      test('results are shared in both directions', async () => {
        const queues = [new OldQueue<string>(oldClient, 'reports'), new Queue<string>(newClient, 'reports')];
        expect(await queues[1]!.result('stored')).toBe('stored');
        for (const [i, queue] of queues.entries()) {
          await queues[1 - i]!.add(`job ${i}`, { id: 'stored', ...keep });
          const results = Promise.all(queues.map((one) => one.result('stored')));
          const worker = queue.work(({ data }) => data);
          expect(await results).toEqual([`job ${i}`, `job ${i}`]);
          await worker.close();
        }
      });

    test('cache entries are shared in both directions', async () => {
      const { Cache } = await released!.load<typeof cache>('parts/cache');
      const oldCache = new Cache(oldClient, 'users', { ttl: 60 });
      const newCache = new cache.Cache(newClient, 'users', { ttl: 60 });
      await oldCache.get('ada', () => 'from old');
      await newCache.get('bob', () => 'from new', { ttl: 600 });
      expect([await newCache.get('ada'), await oldCache.get('bob')]).toEqual(['from old', 'from new']);
      await oldCache.delete('ada');
      await expect.poll(() => newCache.get('ada'), soon).toBeUndefined();
      oldCache.close();
      newCache.close();
    });

    test('sessions are shared, and old processes see a logout', async () => {
      const { SessionStore } = await released!.load<typeof sessions>('parts/fastify-session');
      const options = { userOf: ({ user }: { user: string }) => user };
      const oldStore = new SessionStore(oldClient, options);
      const newStore = new sessions.SessionStore(newClient, options);
      const read = (store: sessions.SessionStore, id: string) => promisify(store.get).call(store, id);
      const session = { cookie: { expires: null }, user: 'ada' };
      for (const id of ['a', 'b']) await promisify(oldStore.set).call(oldStore, id, session);
      expect(await read(newStore, 'a')).toEqual(session);
      await promisify(newStore.destroy).call(newStore, 'a');
      expect((await read(oldStore, 'a')) ?? undefined).toBeUndefined();
      expect(await newStore.endSessionsOf('ada')).toBe(1);
      await promisify(oldStore.set).call(oldStore, 'b', session);
      expect(await read(oldStore, 'b')).toBeUndefined();
    });

    test('a schedule runs each time once, across the upgrade and a rolling deploy', async () => {
      const oldSchedule = oldScheduler.schedule(oldClient, 'tick', everySecond, run);
      const newSchedule = scheduler.schedule(newClient, 'tick', everySecond, run);
      await expect.poll(() => runs.at(-1)! * 1_000, soon).toBeGreaterThan(Date.now() + 1_000);
      await oldSchedule.close();
      await twoMoreRuns();
      await newSchedule.close();
      expect(runs).toEqual(range(runs[0]!, runs.length));
      expect(await newSchedule.lastOutcome()).toMatchObject({ status: 'completed' });
    });
  });
}
