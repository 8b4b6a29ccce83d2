/** A library with its own copy of the previous release uses the handles of an application that has the current one. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { needs } from '@quorate/base/testing';
import { Keyv } from 'keyv';
import type * as quorate from 'quorate';
import { atomically, Client, open } from 'quorate';
import type * as cache from 'quorate/cache';
import type * as sessions from 'quorate/fastify-session';
import type * as keyv from 'quorate/keyv';
import type * as metrics from 'quorate/metrics';
import type * as pubsub from 'quorate/pubsub';
import type * as queue from 'quorate/queue';
import type * as rateLimiter from 'quorate/rate-limiter';
import type * as scheduler from 'quorate/scheduler';
import type * as socketIo from 'quorate/socket.io';
import type * as unstorage from 'quorate/unstorage';
import { Server } from 'socket.io';
import { createStorage } from 'unstorage';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { previousRelease, releasedBuild } from '../../support/upgrades/released.ts';

const soon = { timeout: 30_000, interval: 10 };
const released = releasedBuild(previousRelease.commit);
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const sorted = (numbers: readonly number[]): number[] => [...numbers].sort((a, b) => a - b);

async function increment({ json }: quorate.AtomicTransaction): Promise<void> {
  json.put('n', ((await json.get<number>('n')) ?? 0) + 1, { ttl: 600 });
}

for (const kind of ['an embedded member', 'a client', 'a namespace'] as const)
  describe(`a copy of ${previousRelease.version} on ${kind}`, needs('the git history', released !== undefined), () => {
    let old: typeof quorate;
    let member: quorate.Quorate;
    let clients: Client[];
    /** The application's handle, and that of another process for the same keys. */
    let handles: [quorate.ValueSpace, quorate.ValueSpace];

    /** Makes `count` concurrent calls that alternate between two objects. */
    const contend = <One, Result>(both: readonly One[], count: number, call: (one: One, i: number) => Result) =>
      Promise.all(range(count).map((i) => call(both[i % 2]!, i)));

    beforeAll(async () => {
      old = await released!.load('quorate');
      member = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
      clients = range(2).map(() => new Client({ endpoints: [`127.0.0.1:${member.clientPorts[0]}`] }));
      if (kind === 'a namespace') handles = [member.namespace('app/'), clients[1]!.namespace('app/')];
      else handles = [kind === 'a client' ? clients[0]! : member, clients[1]!];
    });
    afterAll(async () => {
      for (const client of clients) client.close();
      await member.close();
    });

    test('atomically loses no increment to either copy', async () => {
      const [db] = handles;
      await Promise.all([
        contend(handles, 12, (one) => old.atomically(one, increment)),
        contend(handles, 6, (one) => atomically(one, increment)),
        contend(handles, 6, (one) => one.json.update<number>('n', (n = 0) => n + 1)),
      ]);
      expect(await db.json.get('n')).toBe(24);
    });

    test('atomically claims priority when it starves', async () => {
      const [db, rival] = handles;
      const leaseIds = async (): Promise<bigint[]> =>
        (await member.rpc.lease.leaseLeases({})).leases.map(({ id }) => id);
      const earlier = new Set(await leaseIds());
      const body = async ({ json }: quorate.AtomicTransaction): Promise<void> => {
        await json.get('starved');
        // The rival wins every race until the claim, which is a lease, appears.
        if ((await leaseIds()).every((id) => earlier.has(id))) await rival.json.put('starved', 'lost');
        json.put('starved', 'won');
      };
      await old.atomically(db, body, { timeoutMs: soon.timeout });
      const { kvs } = await rival.kv.get('starved');
      expect(String(kvs[0]!.value)).toBe('"won"');
      expect(kvs[0]!.version).toBeGreaterThan(2);
    });

    test("a mutex and the handle's withLock never have two holders", async () => {
      const holders: number[] = [];
      let count = 0;
      const hold = async (): Promise<void> => {
        holders.push(++count);
        await sleep(2);
        count -= 1;
      };
      const withMutex = async (db: quorate.ValueSpace): Promise<void> => {
        const session = await old.Session.open(db);
        const mutex = new old.Mutex(session, 'lock');
        await mutex.lock();
        await hold();
        await mutex.unlock();
        await session.close();
      };
      await Promise.all([contend(handles, 4, withMutex), contend(handles, 4, (db) => db.withLock('lock', hold))]);
      expect(holders).toEqual(Array(8).fill(1));
    });

    test('an election has one leader at a time', async () => {
      const leaders = await contend(handles, 4, async (db, i) => {
        const session = await old.Session.open(db);
        const election = new old.Election(session, 'leader');
        await election.campaign(`${i}`);
        const leader = await election.leader();
        await session.close();
        return Number(String(leader?.value));
      });
      expect(leaders).toEqual(range(4));
    });

    test('a rate limiter allows exactly its points', async () => {
      const { RateLimiter } = await released!.load<typeof rateLimiter>('parts/rate-limiter');
      const limiters = handles.map((db) => new RateLimiter(db, 'logins', { points: 15, duration: 3_600 }));
      const results = await contend(limiters, 6, async (limiter) => {
        const allowed: boolean[] = [];
        for (const _ of range(4)) allowed.push((await limiter.consume('ada')).isAllowed);
        return allowed;
      });
      expect(results.flat().filter(Boolean)).toHaveLength(15);
    });

    test('a cache loads a value once, and sees its deletion', async () => {
      const { Cache } = await released!.load<typeof cache>('parts/cache');
      const caches = handles.map((db) => new Cache(db, 'users', { ttl: 600 }));
      const load = vi.fn(() => sleep(10, 'loaded'));
      expect(await contend(caches, 4, (one) => one.get('ada', load))).toEqual(Array(4).fill('loaded'));
      expect(load).toHaveBeenCalledOnce();
      await caches[1]!.delete('ada');
      await expect.poll(() => caches[0]!.get('ada'), soon).toBeUndefined();
      for (const one of caches) one.close();
    });

    test('a queue runs each job once, and exports its metrics', async () => {
      const { Queue } = await released!.load<typeof queue>('parts/queue');
      const { exportMetrics } = await released!.load<typeof metrics>('parts/metrics');
      const queues = handles.map((db) => new Queue<number>(db, 'tasks'));
      await contend(queues, 20, (one, i) => one.add(i, { backoffMs: 1 }));
      expect(await exportMetrics([queues[0]!])).toMatch(/^quorate_queue_jobs\{.*"ready"\} 20$/m);
      const done: number[] = [];
      const handler = ({ data, attempt }: queue.Job<number>): void => {
        if (data % 5 === 0 && attempt === 1) throw new Error('failed');
        done.push(data);
      };
      const workers = queues.map((one) => one.work(handler, { concurrency: 2, onFailed() {} }));
      await expect.poll(() => queues[0]!.counts(), soon).toEqual({ ready: 0, delayed: 0, active: 0, dead: 0 });
      await Promise.all(workers.map((worker) => worker.close()));
      expect(sorted(done)).toEqual(range(20));
    });

    test('a schedule executes a requested run once', async () => {
      const { schedule } = await released!.load<typeof scheduler>('parts/scheduler');
      const run = vi.fn();
      const schedules = handles.map((db) => schedule(db, 'report', { cron: '0 0 0 1 1 * 2999' }, run));
      expect(await schedules[0]!.runNow()).toBe(true);
      await expect.poll(() => schedules[0]!.lastOutcome(), soon).toMatchObject({ status: 'completed' });
      await Promise.all(schedules.map((one) => one.close()));
      expect(run).toHaveBeenCalledOnce();
    });

    test('all subscribers receive all messages in one order', async () => {
      const { publish, subscribe } = await released!.load<typeof pubsub>('parts/pubsub');
      const received: [number[], number[]] = [[], []];
      const subscriptions = await contend(handles, 2, (db, i) =>
        subscribe<number>(db, 'orders', (message) => received[i]!.push(message)),
      );
      await contend(handles, 10, (db, i) => publish(db, 'orders', i));
      await expect.poll(() => received.flat().length, soon).toBe(20);
      for (const subscription of subscriptions) subscription.close();
      expect([sorted(received[0]), received[1]]).toEqual([range(10), received[0]]);
    });

    test('Socket.IO replicas reach each other', async () => {
      const { createAdapter } = await released!.load<typeof socketIo>('parts/socket.io');
      const servers = handles.map((db) => new Server(createServer(), { adapter: createAdapter(db) }));
      await Promise.all(servers.map((server) => server.of('/').adapter.init()));
      const greetings = Promise.all(servers.map((server) => once(server.of('/'), 'hello')));
      for (const [i, server] of servers.entries()) server.serverSideEmit('hello', i);
      expect(await greetings).toEqual([[1], [0]]);
      await Promise.all(servers.map((server) => server.close()));
    });

    test.for(['express-session', 'fastify-session'])('%s ends all sessions of a user', async (name) => {
      const { SessionStore } = await released!.load<typeof sessions>(`parts/${name}`);
      const stores = handles.map((db) => new SessionStore(db, { userOf: ({ user }: { user: string }) => user }));
      const session = { cookie: { expires: null }, user: name };
      const read = () => contend(stores, 3, (store, i) => promisify(store.get).call(store, `${name}-${i}`));
      await contend(stores, 12, (store, i) => promisify(store.set).call(store, `${name}-${i % 3}`, session));
      expect(await read()).toEqual(Array(3).fill(session));
      expect(await stores[0]!.endSessionsOf(name)).toBe(3);
      expect((await read()).filter(Boolean)).toEqual([]);
    });

    test('Keyv deletes an entry for only one caller', async () => {
      const { KeyvStore } = await released!.load<typeof keyv>('parts/keyv');
      const stores = handles.map((db) => new Keyv(new KeyvStore(db)));
      await contend(stores, 6, (store) => store.set('greeting', 'hello', 600_000));
      expect(await stores[0]!.get('greeting')).toBe('hello');
      expect((await contend(stores, 6, (store) => store.delete('greeting'))).filter(Boolean)).toHaveLength(1);
    });

    test('unstorage stores one of the concurrent values', async () => {
      const { quorateDriver } = await released!.load<typeof unstorage>('parts/unstorage');
      const stores = handles.map((db) => createStorage({ driver: quorateDriver(db) }));
      await contend(stores, 6, (store, i) => store.setItem('page', i, { ttl: 600 }));
      const [first, second] = await contend(stores, 2, (store) => store.getItem('page'));
      expect([range(6), second]).toEqual([expect.arrayContaining([first]), first]);
      await Promise.all(stores.map((store) => store.dispose()));
    });
  });
