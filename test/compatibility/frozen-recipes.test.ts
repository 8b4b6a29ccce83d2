/** The records that the recipes and standby groups of each release have stored. */
import { promisify } from 'node:util';
import { StandbyAdmin, StandbyGroup, standbyDefaults } from '@quorate/quorate';
import { Cache } from '@quorate/recipes/cache';
import { Collection, each, missing } from '@quorate/recipes/collection';
import * as express from '@quorate/recipes/express-session';
import * as fastify from '@quorate/recipes/fastify-session';
import { KeyvStore } from '@quorate/recipes/keyv';
import { publish, subscribe } from '@quorate/recipes/pubsub';
import { Queue } from '@quorate/recipes/queue';
import { RateLimiter } from '@quorate/recipes/rate-limiter';
import { schedule } from '@quorate/recipes/scheduler';
import { quorateDriver } from '@quorate/recipes/unstorage';
import Keyv from 'keyv';
import { createStorage } from 'unstorage';
import { describe, expect, test } from 'vitest';
import { isSince, releasesSince, soon, thaw } from './thaw.ts';

const noJobs = { ready: 0, delayed: 0, active: 0, dead: 0 };
const bytes = Buffer.of(0, 255, 32);

describe.for(releasesSince('0.9.0'))('%s', (version) => {
  test('jobs keep their state, and each one runs once', async () => {
    const { open, advanceDate } = thaw(version);
    const db = await open('recipes');
    const queue = new Queue<string>(db, 'tasks');
    expect(await queue.counts()).toEqual({ ready: 4, delayed: 2, active: 1, dead: 1 });
    expect(await queue.get('dead')).toMatchObject({ state: 'dead', attempts: 1, error: { message: 'failed' } });
    const active = await queue.get('active');
    expect([active?.state, active?.progress]).toEqual(['active', isSince(version, '0.12.0') ? 'half' : undefined]);

    const done: string[] = [];
    const worker = queue.work(({ data, attempt }) => done.push(`${data} ${attempt}`), { onFailed() {} });
    await expect.poll(() => queue.counts(), soon).toEqual({ ready: 0, delayed: 2, active: 1, dead: 1 });
    expect(done.splice(0)).toEqual(['urgent 1', 'first 1', 'second 1', 'prepared 1']);
    await worker.close();

    const { kvs: lostWorkers } = await db.kv.get('queue/tasks/worker/', { prefix: true });
    for (const { lease } of lostWorkers) await db.lease.revoke(lease);
    expect(await queue.retry('dead')).toBe(true);
    advanceDate(2 * 3_600);
    const later = queue.work(({ data, attempt }) => done.push(`${data} ${attempt}`), { onFailed() {} });
    await expect.poll(() => queue.counts(), soon).toEqual(noJobs);
    await later.close();
    expect(done.sort()).toEqual(['active 2', 'dead 1', 'delayed 1', 'failed once 2']);
  });

  test('a schedule makes up for its downtime, and runs each time once', async () => {
    const { open, manifest, advanceDate } = thaw(version);
    advanceDate(10);
    const runs = [...manifest.runs!];
    const options = { cron: '* * * * * *', missed: 'all' } as const;
    const ticks = schedule(await open('recipes'), 'tick', options, ({ dueAt }) => runs.push(+dueAt / 1_000));
    await expect.poll(() => runs.length, soon).toBeGreaterThanOrEqual(manifest.runs!.length + 3);
    await ticks.close();
    expect(runs).toEqual(runs.map((_, i) => runs[0]! + i));
    expect(await ticks.lastOutcome()).toMatchObject({ status: 'completed' });
  });

  test('sessions are read, and end by id and by user', async () => {
    const db = await thaw(version).open('recipes');
    const session = { user: 'ada', cookie: { originalMaxAge: 3_600_000, expires: expect.any(String) } };
    for (const [name, { SessionStore }] of Object.entries({ express, fastify })) {
      const store = new SessionStore(db.namespace(`${name}/`), { userOf: () => 'ada' }) as express.SessionStore;
      const read = (): Promise<unknown[]> =>
        Promise.all(['a', 'b', 'destroyed'].map(async (id) => (await promisify(store.get).call(store, id)) ?? null));
      expect(await read()).toEqual([session, session, null]);
      await promisify(store.destroy).call(store, 'a');
      expect(await read()).toEqual([null, session, null]);
      expect(await store.endSessionsOf('ada')).toBe(1);
      expect(await read()).toEqual([null, null, null]);
    }
  });

  test('cache entries, Keyv entries, unstorage items and rate limits are read and updated', async () => {
    const { open, advanceDate } = thaw(version);
    const db = await open('recipes');
    const cache = new Cache(db, 'users', { ttl: 60, localBytesMax: 0 });
    const keyv = new Keyv(new KeyvStore(db));
    const plain = new Keyv(new KeyvStore(db), { namespace: 'plain', useKeyPrefix: false });
    const storage = createStorage({ driver: quorateDriver(db) });
    const limiter = new RateLimiter(db, 'logins', { points: 3, duration: 3_600 });
    const lasting = () => Promise.all([plain.get('unprefixed'), storage.getItem('page:home')]);
    const expiring = () => Promise.all([cache.get('ada'), keyv.get('prefixed'), storage.getItemRaw('raw')]);

    expect(await lasting()).toEqual([2, { title: 'Home' }]);
    expect(await expiring()).toEqual(['cached', { n: 1 }, bytes]);
    expect(await limiter.consume('ada')).toMatchObject({ isAllowed: true, remaining: 1 });
    await Promise.all([plain.set('unprefixed', 3), storage.setItem('page:home', 'new')]);
    advanceDate(3_601);
    expect(await lasting()).toEqual([3, 'new']);
    // An item without a deadline lasts as long as its lease.
    expect(await expiring()).toEqual([undefined, undefined, isSince(version, '0.13.0') ? null : bytes]);
    cache.close();
  });
});

test.for(releasesSince('0.10.0'))('a queue of %s keeps its results and history, and stays paused', async (version) => {
  const queue = new Queue<string>(await thaw(version).open('recipes'), 'reports');
  expect([await queue.result('report'), await queue.isPaused()]).toEqual(['result of report', true]);
  const completed: string[] = [];
  for await (const { data } of queue.history.list()) completed.push(data);
  expect(completed).toEqual(isSince(version, '0.13.0') ? ['report'] : []);

  await queue.add('again', { id: 'report', keepResultMs: 60_000 });
  await queue.resume();
  const worker = queue.work(({ data }) => data);
  expect(await queue.result('report')).toBe('again');
  await worker.close();
});

test.for(releasesSince('0.12.0'))('a channel that %s has used delivers only new messages', async (version) => {
  const db = await thaw(version).open('recipes');
  const received: unknown[] = [];
  const subscription = await subscribe(db, 'news', (message) => void received.push(message));
  await publish(db, 'news', 'new');
  await expect.poll(() => received, soon).toEqual(['new']);
  await subscription.close();
});

test.for(releasesSince('0.18.0'))(
  'a collection of %s keeps its records, and its indexes need no build',
  async (version) => {
    const db = await thaw(version).open('recipes');
    const schemaKey = 'collection/users/schema';
    const schema = await db.json.entry(schemaKey);
    const users = new Collection(db, 'users', { unique: ['email'], indexes: [['team', 'rank']] });
    const idsOf = async (where: Record<string, string | null>): Promise<string[]> => [
      ...(await users.map(where)).keys(),
    ];
    expect(await users.find({ email: 'Bob É!' })).toEqual(['bob', { email: 'Bob É!', team: 'red', rank: -2.5 }]);
    expect(await idsOf({ team: 'red' })).toEqual(['di', 'bob', 'ada', 'cy']);
    expect(await idsOf({ email: null })).toEqual(['cy', 'di']);
    expect(await users.reindex()).toEqual({ added: 0, removed: 0 });

    const undeclared = new Collection(db, 'users');
    await expect(undeclared.put('twin', { email: 'ada@example.com' })).rejects.toMatchObject({ ids: ['ada', 'twin'] });
    await undeclared.update('ada', (user) => ({ ...user, team: 'blue' }));
    expect(await idsOf({ team: 'blue' })).toEqual(['guest', 'ada']);
    await db.lease.revoke((await db.kv.get('collection/users/records/guest')).kvs[0]!.lease);
    expect([await users.count({ team: 'blue' }), await users.count({ team: 'red' })]).toEqual([1, 3]);
    expect(await db.json.entry(schemaKey)).toEqual(schema);
  },
);

test.for(releasesSince('0.19.0'))('indexes on arrays of %s serve queries, and are maintained', async (version) => {
  const db = await thaw(version).open('recipes');
  const schema = await db.json.entry('collection/posts/schema');
  const posts = new Collection(db, 'posts', { unique: [each('slugs')], indexes: [[each('tags'), 'at']] });
  const tagged = async (tags: string | number | typeof missing): Promise<string[]> => [
    ...(await posts.map({ tags }, { by: 'at' })).keys(),
  ];
  expect(await Promise.all([tagged('db'), tagged(7), tagged(missing)])).toEqual([
    ['second', 'first'],
    ['second'],
    ['empty'],
  ]);
  expect((await posts.find({ slugs: 'hi' }))?.[0]).toBe('first');
  expect(await posts.reindex()).toEqual({ added: 0, removed: 0 });

  const undeclared = new Collection(db, 'posts');
  await expect(undeclared.put('twin', { slugs: ['new', 'hi'] })).rejects.toMatchObject({ ids: ['first', 'twin'] });
  await undeclared.update('first', (post) => ({ ...post, tags: ['news'] }));
  expect(await Promise.all([tagged('db'), tagged('news')])).toEqual([['second'], ['first']]);
  expect(await db.json.entry('collection/posts/schema')).toEqual(schema);
});

test.for(releasesSince('0.4.5'))('standby groups of %s keep their settings, members and state', async (version) => {
  const db = await thaw(version).open('recipes');
  expect(await new StandbyAdmin(db, 'held').status()).toMatchObject({
    settings: { ...standbyDefaults, failoverDelay: 600 },
    slots: [{ active: 'holder' }],
    members: [{ name: 'holder', condition: 'active' }],
  });
  const { settings, slots, members } = await new StandbyAdmin(db, 'reports').status();
  const antiAffinity = isSince(version, '0.9.0') ? ['held'] : [];
  expect(settings).toEqual({ ...standbyDefaults, failback: true, failbackDelay: 7, drained: ['former'], antiAffinity });
  expect(slots).toMatchObject([{ active: undefined, last: 'former' }]);
  expect(members).toMatchObject([{ name: 'former', address: 'former:80', priority: 3 }]);
  expect(await new StandbyGroup(db, 'reports', { name: 'new' }).run(({ state }) => String(state))).toBe('saved');
});

// The `touch` of 0.11.0 keeps the value, and that of 0.12.0 rewrites it.
test.for(['0.11.0', '0.12.0'])('a write of %s has removed the deadline of a later release', async (version) => {
  const { open, advanceDate } = thaw(`${version}-expiry`);
  const db = await open('data');
  const store = new express.SessionStore(db);
  const sessionIds = async (): Promise<string[]> => Object.keys((await promisify(store.all).call(store))!);
  const storage = createStorage({ driver: quorateDriver(db) });
  expect(await sessionIds()).toEqual(['idle', 'old', 'renewed', 'saved', 'touched']);
  expect(await storage.getKeys()).toEqual(['idle', 'old', 'permanent', 'recreated', 'renewed']);
  advanceDate(700);
  expect(await sessionIds()).toEqual(['old', 'saved', 'touched']);
  expect(await storage.getKeys()).toEqual(['old', 'permanent', 'recreated', 'renewed']);
  expect([await storage.getItemRaw('renewed'), await storage.getItem('permanent')]).toEqual([bytes, 'text']);
});

test.for(['drained', 'cleared'])('a backlog with which 0.9.0 filled the store can be %s', async (how) => {
  const { open, manifest } = thaw<{ readonly jobs: number }>('0.9.0-full-queue');
  const db = await open('data', { tuning: { quotaBackendBytes: 3_000_000 } });
  await expect(db.lease.grant(10)).rejects.toMatchObject({ code: 'noSpace' });
  const queue = new Queue<{ readonly n: number }>(db, 'tasks');
  if (how === 'drained') {
    const done: number[] = [];
    const workers = [1, 2].map(() => queue.work(({ data }) => done.push(data.n), { concurrency: 4, onProblem() {} }));
    await expect.poll(() => queue.counts(), soon).toEqual(noJobs);
    await Promise.all(workers.map((worker) => worker.close()));
    expect(done.sort((a, b) => a - b)).toEqual([...Array(manifest.jobs).keys()]);
  } else {
    expect(await queue.clear()).toBe(manifest.jobs);
  }
  await db.compact();
  await queue.add({ n: 0 });
  expect(await queue.counts()).toEqual({ ...noJobs, ready: 1 });
});
