/**
 * Checks the deadlines of sessions, items and cache entries on a cluster whose leases never expire,
 * as if it had been down in the meantime.
 */
import { promisify } from 'node:util';
import { MiniCluster } from '@quorate/client/testing';
import { Cache } from '@quorate/recipes/cache';
import { SessionStore as ExpressStore } from '@quorate/recipes/express-session';
import { SessionStore as FastifyStore } from '@quorate/recipes/fastify-session';
import { quorateDriver } from '@quorate/recipes/unstorage';
import type { SessionData } from 'express-session';
import { createStorage } from 'unstorage';
import { describe, expect, test, vi } from 'vitest';
import { useFakeDate } from './timed-cluster.ts';

useFakeDate();

function setUp() {
  const cluster = new MiniCluster();
  const wait = (ms: number): void => {
    cluster.clock.skip(ms);
    vi.setSystemTime(cluster.clock.wallMs());
  };
  wait(0);
  return { cluster, wait };
}

describe('sessions', () => {
  const sessionOf = (maxAge: number | null, fields: object = {}) => {
    const expires = maxAge === null ? null : new Date(Date.now() + maxAge);
    return { cookie: { originalMaxAge: maxAge, expires }, user: 'ada', ...fields } as unknown as SessionData;
  };
  /** Like `req.session` of Express. */
  const ofRequest = (session: SessionData) => ({ ...session, resetMaxAge() {} });

  function replicaOf(cluster: MiniCluster, retry?: 'always') {
    const options = { ttl: 100, userOf: ({ user }: { user: string }) => user, ...(retry && { retry }) };
    const [express, fastify] = [
      new ExpressStore(cluster.client(), options),
      new FastifyStore(cluster.client(), options),
    ];
    return {
      express,
      get: promisify(express.get.bind(express)),
      set: promisify(express.set.bind(express)),
      touch: promisify(express.touch.bind(express)),
      all: promisify(express.all.bind(express)),
      length: promisify(express.length.bind(express)),
      fastifyGet: promisify(fastify.get.bind(fastify)),
      compareAndSet: promisify(fastify.compareAndSet.bind(fastify)),
    };
  }

  const writes = ['set', 'touch', 'compareAndSet'] as const;
  test.for(writes.flatMap((write) => [100_000, null].map((maxAge) => ({ write, maxAge }))))(
    'no method sees or renews one after the deadline of $write, with a maxAge of $maxAge',
    async ({ write, maxAge }) => {
      const { cluster, wait } = setUp();
      const [here, there] = [replicaOf(cluster), replicaOf(cluster)];
      await here.set('a', sessionOf(maxAge));
      wait(50_000);
      await (write === 'compareAndSet'
        ? here[write]('a', 'a', sessionOf(maxAge))
        : here[write]('a', sessionOf(maxAge)));
      const stored = JSON.parse(JSON.stringify(sessionOf(maxAge)));
      const reads = () => Promise.all([there.get('a'), there.fastifyGet('a'), there.all(), there.length()]);
      wait(104_999);
      expect(await reads()).toEqual([stored, stored, { a: stored }, 1]);
      wait(1);
      await there.touch('a', sessionOf(maxAge));
      await expect(there.compareAndSet('a', 'a', sessionOf(maxAge))).rejects.toMatchObject({ code: 'ENOENT' });
      await there.set('a', ofRequest({ ...stored, cookie: { originalMaxAge: 100_000, expires: new Date(1) } }));
      expect(await reads()).toEqual([undefined, undefined, {}, 0]);
      expect(await there.express.endSessionsOf('ada')).toBe(0);
    },
  );

  test.for([1_500, 100_000])(
    'one with a maxAge of %i lasts as long as a cookie whose touch was skipped',
    async (ms) => {
      const { cluster, wait } = setUp();
      const { get, set, touch } = replicaOf(cluster);
      await set('a', sessionOf(ms));
      const { revision } = cluster;
      wait(ms * 0.05 - 1);
      await touch('a', sessionOf(ms));
      wait(ms);
      expect([cluster.revision, await get('a')]).toMatchObject([revision, { user: 'ada' }]);
    },
  );

  test.for(['set', 'compareAndSet'] as const)('%s with a past date keeps the deadline', async (write) => {
    const { cluster, wait } = setUp();
    const replica = replicaOf(cluster);
    const late = sessionOf(100_000, { cart: 1 });
    await replica.set('a', sessionOf(100_000));
    wait(104_999);
    await (write === 'set' ? replica.set('a', late) : replica.compareAndSet('a', 'a', late));
    expect(await replica.get('a')).toMatchObject({ cart: 1 });
    wait(1);
    expect(await replica.get('a')).toBeUndefined();
  });

  test('a touch that conflicts with a late save renews the deadline, and keeps the saved fields', async () => {
    const { cluster, wait } = setUp();
    const [here, there] = [replicaOf(cluster), replicaOf(cluster)];
    const late = ofRequest(sessionOf(100_000, { cart: 1 }));
    await here.set('a', sessionOf(100_000));
    wait(101_000);
    await Promise.all([here.touch('a', sessionOf(100_000)), there.set('a', late)]);
    wait(104_999);
    expect(await here.get('a')).toMatchObject({ cart: 1 });
    wait(1);
    expect(await here.get('a')).toBeUndefined();
  });

  test('concurrent touches write once', async () => {
    const { cluster, wait } = setUp();
    const { get, set, touch } = replicaOf(cluster);
    await set('a', sessionOf(100_000));
    const { revision } = cluster;
    wait(50_000);
    await Promise.all(Array.from({ length: 50 }, () => touch('a', sessionOf(100_000))));
    wait(100_000);
    expect([cluster.revision, await get('a')]).toMatchObject([revision + 1, { user: 'ada' }]);
  });

  test.for(['touch', 'compareAndSet'] as const)('a resent %s keeps the lease of its first attempt', async (write) => {
    const { cluster, wait } = setUp();
    const replica = replicaOf(cluster, 'always');
    await replica.set('a', sessionOf(100_000));
    wait(50_000);
    let count = 0;
    // The first call is the grant.
    cluster.fault = () => (++count === 2 ? 'after' : 'none');
    const session = sessionOf(100_000);
    await cluster.clock.settle(
      write === 'touch' ? replica.touch('a', session) : replica.compareAndSet('a', 'a', session),
    );
    expect(await replica.get('a')).toMatchObject({ user: 'ada' });
  });
});

describe('unstorage', () => {
  test('no method sees an item after its TTL', async () => {
    const { cluster, wait } = setUp();
    const storage = createStorage({ driver: quorateDriver(cluster.client(), { ttl: 1.5 }) });
    await storage.setItemRaw('a:b', Buffer.from('1'));
    await storage.setMeta('a:b', { owner: 'ada' });
    const reads = () =>
      Promise.all([
        storage.hasItem('a:b'),
        storage.getItem('a:b'),
        storage.getItemRaw('a:b'),
        storage.getItems(['a:b']).then(([item]) => item!.value),
        storage.getMeta('a:b'),
        storage.getKeys('a'),
      ]);
    wait(1_500);
    expect(await reads()).toEqual([true, 1, Buffer.from('1'), 1, { owner: 'ada' }, ['a:b']]);
    wait(1);
    expect(await reads()).toEqual([false, null, null, null, {}, []]);
  });

  test('a write replaces the deadline, and a removal deletes it', async () => {
    const { cluster, wait } = setUp();
    const storage = createStorage({ driver: quorateDriver(cluster.client()) });
    for (const key of ['longer', 'permanent', 'removed']) await storage.setItem(key, 1, { ttl: 60 });
    await storage.setItem('longer', 2, { ttl: 600 });
    await storage.setItem('permanent', 2);
    await storage.removeItem('removed');
    wait(61_000);
    expect(await storage.getKeys()).toEqual(['longer', 'permanent']);
    expect(Object.keys(cluster.state).filter((key) => key.endsWith('removed'))).toEqual([]);
    await storage.clear();
    expect(cluster.state).toEqual({});
  });
});

test('only one delete consumes a cache entry, and none after its TTL', async () => {
  const { cluster, wait } = setUp();
  const [here, there] = [0, 1].map(() => new Cache(cluster.client(), 'codes', { ttl: 60, localBytesMax: 0 }));
  for (const code of ['early', 'late']) await here!.set(code, true);
  wait(59_999);
  expect((await Promise.all([here!.delete('early'), there!.delete('early')])).sort()).toEqual([false, true]);
  wait(1);
  expect(await there!.delete('late')).toBe(false);
});
