import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { sleep } from '@quorate/base';
import { expect, test } from 'vitest';
import { ClosedError, LeaseLostError } from '../common/errors.ts';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { Election } from './election.ts';
import { LockNameConflictError } from './lock-queue.ts';
import { Mutex } from './mutex.ts';
import { Session } from './session.ts';
import { withLock } from './with-lock.ts';

test('withLock runs one callback at a time, and releases the lock when it returns or throws', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const order: string[] = [];
  const work = (name: string) => async (): Promise<string> => {
    order.push(`${name} begins`);
    await client.kv.put('k', name);
    order.push(`${name} ends`);
    if (name === 'b') throw new Error('b fails');
    return name;
  };
  const all = ['a', 'b', 'c'].map((name) => withLock(client, 'lock', work(name)));
  const settled = Promise.allSettled(all);
  await cluster.clock.run(5_000);
  expect((await settled).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  // They start concurrently, so either may go first.
  const names = order.filter((step) => step.endsWith(' begins')).map((step) => step[0]!);
  expect(order).toEqual(names.flatMap((name) => [`${name} begins`, `${name} ends`]));
  expect(names.sort()).toEqual(['a', 'b', 'c']);
  expect(cluster.leases.size).toBe(0);
});

test('losing the lock aborts the callback, fails its transactions and rejects the call', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const held = withLock(client, 'lock', async ({ signal, isOwner }) => {
    const compare = [isOwner()];
    for (const lease of cluster.leases.keys()) cluster.endLease(lease);
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
    const { succeeded } = await client.kv.txn({ compare, success: [op.put('k', 'v')] });
    expect(succeeded).toBe(false);
  });
  const refused = expect(held).rejects.toBeInstanceOf(LeaseLostError);
  await cluster.clock.run(20_000);
  await refused;
});

test('the lock keeps its signal when it is spread, proxied or extended', async () => {
  const cluster = new MiniCluster();
  const held = withLock(cluster.client(), 'lock', (lock) =>
    [{ ...lock }, new Proxy(lock, {}), Object.create(lock)].map(({ signal }) => signal === lock.signal),
  );
  await cluster.clock.run(1_000);
  expect(await held).toEqual([true, true, true]);
});

test('one timeout covers both opening the session and acquiring the lock', async () => {
  const cluster = new MiniCluster();
  const { clock } = cluster;
  const client = cluster.client();
  await new Mutex(await Session.open(client), 'lock').lock();
  const startMs = clock.nowMs();
  cluster.beforeCall = (path) => {
    if (path.endsWith('LeaseGrant')) clock.skip(700);
  };
  const late = await clock.outcome(withLock(client, 'lock', () => 'held', { timeoutMs: 1_000 }));
  expect(late).toMatchObject({
    status: 'rejected',
    reason: { message: "context deadline exceeded: the lock 'lock' was not acquired" },
  });
  expect(clock.nowMs() - startMs).toBe(1_000);
  expect(cluster.leases.size).toBe(1);
});

test('replaces a lease that expires while waiting for the lock, and keeps waiting', async () => {
  const cluster = new MiniCluster();
  const { clock } = cluster;
  const client = cluster.client();
  const first = await Session.open(client);
  await new Mutex(first, 'lock').lock();
  const waiting = withLock(client, 'lock', () => 'held');
  for (let i = 0; i < 3; i++) {
    await clock.run(5_000);
    const [lease] = [...cluster.leases.keys()].filter((id) => id !== first.lease);
    cluster.endLease(lease!);
  }
  await clock.run(5_000);
  await first.close();
  expect(await clock.outcome(waiting)).toEqual({ status: 'fulfilled', value: 'held' });
});

test('waiting for a lock survives a one-hour outage', async () => {
  const cluster = new MiniCluster();
  const { clock, network } = cluster;
  const client = cluster.client();
  const all = (behavior: 'refused' | 'serves'): void => {
    for (const endpoint of client.endpoints) network.behavior.set(endpoint, behavior);
  };
  all('refused');
  const waiting = withLock(client, 'lock', () => 'held');
  await clock.run(3_600_000);
  all('serves');
  expect(await clock.outcome(waiting)).toEqual({ status: 'fulfilled', value: 'held' });
});

test('tryWithLock and a timeout of 0 acquire a free lock and do not wait for a held one', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const mutex = new Mutex(await Session.open(client), 'lock');
  await mutex.lock({ timeoutMs: 0 });
  expect(await client.tryWithLock('lock', () => 'held')).toEqual({ isAcquired: false });
  await expect(client.withLock('lock', () => 'held', { timeoutMs: 0 })).rejects.toThrow("the lock 'lock' was not");
  await mutex.unlock();
  expect(await client.tryWithLock('lock', () => 'held')).toEqual({ isAcquired: true, value: 'held' });
  expect(await client.withLock('lock', () => 'held', { timeoutMs: 0 })).toBe('held');
  // The session's lease, and the idle one that the calls shared.
  expect([cluster.state, cluster.leases.size]).toEqual([{}, 2]);
});

test('each holder gets a higher fencing token than the one before', async () => {
  const cluster = new MiniCluster();
  const tokens: number[] = [];
  const all = [1, 2, 3].map(() => cluster.client().withLock('lock', ({ token }) => tokens.push(token)));
  await cluster.clock.settle(Promise.all(all));
  expect(new Set(tokens).size).toBe(3);
  expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
});

test('withLock honors its timeout when the members stop responding', async () => {
  const cluster = new MiniCluster();
  const { clock, network } = cluster;
  network.dropsRequest = (path) => !path.endsWith('LeaseGrant');
  const late = await clock.outcome(cluster.client().withLock('lock', () => 'held', { timeoutMs: 1_000 }));
  expect(late).toMatchObject({ reason: { details: 'context deadline exceeded' } });
  expect(clock.nowMs()).toBe(1_250);
});

test('calls that do not wait for a lock fail by default when the members stop responding', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const session = await Session.open(client);
  const [mutex, election] = [new Mutex(session, 'held'), new Election(session, 'won')];
  await Promise.all([mutex.lock(), election.campaign('me')]);
  cluster.network.dropsRequest = () => true;
  const outcomes = Promise.allSettled([
    client.tryWithLock('free', () => 'held'),
    new Mutex(session, 'free').tryLock(),
    mutex.unlock(),
    election.resign(),
  ]);
  await cluster.clock.run(21_000);
  expect(await outcomes).toMatchObject(Array(4).fill({ reason: { details: 'context deadline exceeded' } }));
});

test.each([{}, { ttl: 600 }])('rejects a name that has an ordinary key under it: %o', async (options) => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  await client.text.put('user/1/profile', 'Ada', options);
  const session = await Session.open(client);
  for (const acquire of [
    () => client.withLock('user/1', () => 'held'),
    () => client.tryWithLock('user/1', () => 'held'),
    () => new Election(session, 'user/1').campaign('me'),
  ]) {
    const error = await acquire().catch((failure: unknown) => failure);
    expect(error).toBeInstanceOf(LockNameConflictError);
    expect(error).toMatchObject({ key: 'user/1/profile', message: expect.stringContaining("'locks/user/1'") });
  }
  expect(cluster.state).toEqual({ 'user/1/profile': 'Ada' });
});

test.each([
  ['deletes', { status: 'fulfilled', value: 'held' }],
  ['leaves', { status: 'rejected', reason: { key: 'job/progress' } }],
])('a waiter checks after the release whether the holder %s its key under the lock', async (what, expected) => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const holder = new Mutex(await Session.open(client), 'job');
  await holder.lock();
  await client.text.put('job/progress', '1');
  const waiting = Promise.allSettled([client.withLock('job', () => 'held')]);
  await cluster.clock.run(100);
  if (what === 'deletes') await client.text.delete('job/progress');
  await holder.unlock();
  expect(await cluster.clock.settle(waiting)).toMatchObject([expected]);
});

test('a delayed cleanup of a failed attempt does not release a lock that was acquired later', async () => {
  const cluster = new MiniCluster();
  const { clock, network } = cluster;
  const mutex = new Mutex(await Session.open(cluster.client()), 'lock');
  network.dropsRequest = () => true;
  await clock.outcome(mutex.lock({ timeoutMs: 100 }));
  const delayed = network.seen.filter(({ path }) => path.includes('KV/'));
  network.dropsRequest = () => false;
  await clock.settle(mutex.lock());
  for (const { endpoint, path, request } of delayed) network.serveUnary(endpoint, path, request);
  expect([delayed.length, Object.keys(cluster.state)]).toEqual([2, [mutex.key.toString()]]);
});

const own = new Error('the disk of the reports is full');
test.each<[string, (signal: AbortSignal) => Promise<unknown>, unknown]>([
  ['a Node.js API', (signal) => once(new EventTarget(), 'never', { signal }), 'the reason'],
  ['a library without a cause', (signal) => aborted(signal, new DOMException('stopped', 'AbortError')), 'the reason'],
  ['the body itself', (signal) => aborted(signal, own), own],
  ['another signal', (signal) => aborted(signal, new DOMException('x', { name: 'AbortError', cause: own })), 'its own'],
])(
  'a lost lock rejects with the abort reason unless the callback has its own error: %s',
  async (_who, body, expected) => {
    for (const end of ['lease', 'client'] as const) {
      const cluster = new MiniCluster();
      const client = cluster.client();
      const held = withLock(client, 'lock', async ({ signal }) => {
        if (end === 'client') client.close();
        else for (const lease of cluster.leases.keys()) cluster.endLease(lease);
        await body(signal);
      });
      const outcome = await cluster.clock.outcome(held);
      const reason = outcome.status === 'rejected' ? outcome.reason : undefined;
      if (expected === 'the reason') expect(reason).toBeInstanceOf(end === 'client' ? ClosedError : LeaseLostError);
      else if (expected === 'its own') expect(reason).toMatchObject({ name: 'AbortError', cause: own });
      else expect(reason).toBe(expected);
    }
  },
);

async function aborted(signal: AbortSignal, error: Error): Promise<never> {
  await new Promise((resolve) => signal.addEventListener('abort', resolve));
  throw error;
}

test('rejects if the lease ran out during synchronous work, before any timer could fire', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const block = (ms: number) =>
    cluster.clock.outcome(withLock(client, 'lock', () => cluster.clock.skip(ms), { ttl: 10 }));
  expect(await block(6_000)).toMatchObject({ status: 'fulfilled' });
  expect(await block(10_000)).toMatchObject({ reason: { name: 'LeaseLostError', kind: 'expired' } });
});

test("runs the listeners of a lock's signal in the async context of its own caller", async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const user = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const hold = (name: string) =>
    withLock(client, name, ({ signal }) => {
      signal.addEventListener('abort', () => seen.push(user.getStore()));
      return once(signal, 'abort');
    });
  const held = Promise.allSettled(['ann', 'bob'].map((name) => user.run(name, hold, name)));
  await cluster.clock.run(100);
  for (const lease of cluster.leases.keys()) cluster.endLease(lease);
  await cluster.clock.settle(held);
  user.disable();
  expect(seen).toEqual(['ann', 'bob']);
});

test('unset options select the defaults, and a timeout of 0 may be a string', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const unset = { ttl: null, timeoutMs: null, signal: null } as never;
  const session = await Session.open(client, { ttl: null, lease: null } as never);
  const once = { timeoutMs: '0' } as never;
  await client.withLock('lock', () => expect([...cluster.leases.values()]).toEqual([60, 10]), unset);
  expect(await client.withLock('lock', () => 'held', once)).toBe('held');
  const mutex = new Mutex(session, 'lock');
  await mutex.lock(once);
  expect(mutex.isHeld).toBe(true);
});

test.each([
  ['holds another lock', 60_000],
  ['keeps acquiring another lock', 0],
])('a released lock that a recovery brings back is freed while its client %s', async (_, holdMs) => {
  const cluster = new MiniCluster();
  const { clock } = cluster;
  const client = cluster.client().namespace('app/');
  // The lease of a client's first lock is not reused.
  await Promise.all([withLock(client, 'first', () => {}), clock.run(100)]);
  const revision = withLock(client, 'released', () => cluster.revision);
  let isStopped = false;
  const others = (async () => {
    for (; !isStopped; await sleep(clock, 500)) await withLock(client, 'other', () => sleep(clock, holdMs));
  })();
  await clock.run(100);

  cluster.recover(await revision);
  let isAcquired = false;
  const waiter = withLock(cluster.client(), 'app/released', () => {
    isAcquired = true;
  });
  await clock.run(1_000);
  expect(isAcquired).toBe(false);
  await clock.run(15_000);

  expect(isAcquired).toBe(true);
  isStopped = true;
  await Promise.all([others, waiter, clock.run(60_000)]);
});
