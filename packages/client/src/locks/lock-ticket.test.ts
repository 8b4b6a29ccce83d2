import { Deferred, SeededRandom, sleep } from '@quorate/base';
import { KvError } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import type { Client } from '../client.ts';
import type { Transaction } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { Mutex } from './mutex.ts';
import { Session, SessionClosedError } from './session.ts';

function setUp() {
  const cluster = new MiniCluster();
  const { clock, network } = cluster;
  /** Holds a lock until `release`. `outcome` is that of `withLock`. */
  const hold = async (client: Client, name: string) => {
    const end = new Deferred<void>();
    let signal: AbortSignal | undefined;
    const outcome = Promise.allSettled([
      client.withLock(name, (lock) => {
        signal = lock.signal;
        return end.promise;
      }),
    ]).then(([settled]) => settled);
    await clock.run(0);
    const release = () => {
      end.resolve();
      return clock.settle(outcome);
    };
    return { release, isHeld: () => signal?.aborted === false };
  };
  /** Returns the methods that were called since the last time. */
  const calls = (): string[] => network.seen.splice(0).map(({ path }) => path.split('/').at(-1)!);
  const names = (): string[] => Object.keys(cluster.state).map((key) => key.slice(0, key.lastIndexOf('/')));
  return { cluster, clock, client: cluster.client(), hold, calls, names };
}

/** Rejects the transactions of a client that mention `name`, as a missing permission does. */
function deny({ kv }: Client, name: string): void {
  const txn = kv.txn.bind(kv);
  const mentions = ({ success = [] }: Transaction): boolean =>
    success.some(({ requestTxn, requestPut, requestDeleteRange }) =>
      requestTxn ? mentions(requestTxn) : String((requestPut ?? requestDeleteRange)?.key).startsWith(name),
    );
  const denied = () => Promise.reject(new KvError('permissionDenied'));
  kv.txn = (request, call) => (mentions(request) ? denied() : txn(request, call));
  kv.delete = denied;
}

describe('the shared lease', () => {
  test('100 concurrent locks take one lease and two transactions', async () => {
    const { clock, client, calls } = setUp();
    await clock.settle(Promise.all(Array.from({ length: 100 }, (_, i) => client.withLock(`lock-${i}`, () => {}))));
    expect(calls().filter((call) => call !== 'LeaseKeepAlive')).toEqual(['LeaseGrant', 'Txn', 'Txn', 'LeaseRevoke']);
  });

  test('is reused by later locks, and leaves no timer while it is idle', async () => {
    const { cluster, clock, client, calls } = setUp();
    const lock = async (idleMs: number): Promise<string[]> => {
      await clock.settle(client.withLock('lock', () => {}));
      await clock.run(idleMs);
      expect([clock.timerCount, cluster.state]).toEqual([0, {}]);
      return calls().filter((call) => call !== 'LeaseKeepAlive');
    };
    expect(await lock(1_000)).toEqual(['LeaseGrant', 'Txn', 'LeaseRevoke']);
    expect(await lock(1_000)).toEqual(['LeaseGrant', 'Txn', 'Txn']);
    for (let i = 0; i < 3; i++) expect(await lock(3_000)).toEqual(['Txn', 'Txn']);
    // Its keys are listed once per TTL.
    expect(await lock(3_000)).toEqual(['LeaseTimeToLive', 'Txn', 'Txn']);
    expect(await lock(3_000)).toEqual(['Txn', 'Txn']);
    await clock.run(1_000);
    expect(await lock(1_000)).toEqual(['LeaseGrant', 'Txn', 'Txn']);
    for (const lease of [...cluster.leases.keys()]) cluster.endLease(lease);
    expect(await clock.settle(client.withLock('lock', () => 'held'))).toBe('held');
  });

  test('is not shared by locks with different TTLs', async () => {
    const { cluster, clock, client } = setUp();
    const ttls = () => [...cluster.leases.values()];
    expect(await clock.settle(client.withLock('a', () => client.withLock('b', ttls, { ttl: 60 })))).toEqual([10, 60]);
  });

  test('outlives the signal of a released lock', async () => {
    const { clock, client, hold } = setUp();
    const other = await hold(client, 'other');
    const lock = await clock.settle(client.withLock('lock', (held) => held));
    expect(lock.signal.reason).toBeInstanceOf(SessionClosedError);
    await clock.run(60_000);
    expect(other.isHeld()).toBe(true);
  });

  test('does not keep a lock whose release failed', async () => {
    const { cluster, clock, client, hold, names } = setUp();
    const [other, lock] = [await hold(client, 'other'), await hold(client, 'lock')];
    cluster.fault = () => 'before';
    expect(await lock.release()).toMatchObject({ status: 'fulfilled' });
    expect(names()).toEqual(['other', 'lock']);
    cluster.fault = () => 'none';
    // The periodic search for keys without a user would find it only later.
    await clock.run(1_000);
    expect(names()).toEqual(['other']);
    await clock.run(5_000);
    expect([names(), other.isHeld()]).toEqual([['other'], true]);
    await other.release();
    expect([cluster.leases.size, clock.timerCount]).toEqual([0, 0]);
  });

  test('does not keep a key that a delayed request creates after its caller gave up', async () => {
    const { cluster, clock, client, hold, names } = setUp();
    const { network } = cluster;
    const other = await hold(client, 'other');
    network.dropsRequest = (path) => path.endsWith('Txn');
    await clock.outcome(client.withLock('lock', () => {}, { timeoutMs: 100 }));
    const { endpoint, path, request } = network.seen.findLast((seen) => seen.path.endsWith('Txn'))!;
    network.dropsRequest = () => false;
    await clock.run(20_000);
    const later = await hold(client, 'lock');
    network.serveUnary(endpoint, path, request);
    expect(names()).toEqual(['other', 'lock', 'lock']);
    await clock.run(1_000);
    expect([names(), other.isHeld(), later.isHeld()]).toEqual([['other', 'lock'], true, true]);
  });

  test('writes nothing while it waits for a delayed request', async () => {
    const { cluster, clock, client, hold } = setUp();
    const [, lock] = [await hold(client, 'other'), await hold(client, 'lock')];
    cluster.fault = () => 'after';
    await lock.release();
    cluster.fault = () => 'none';
    await clock.run(6_000);
    const txn = vi.spyOn(client.kv, 'txn');
    await clock.run(5_000);
    const operations = txn.mock.calls.flatMap(([{ success = [] }]) => success);
    expect(new Set(operations.map(({ requestRange }) => requestRange !== undefined))).toEqual(new Set([true]));
  });

  test('is not reused with little time left after a slow grant', async () => {
    const { clock, client, calls } = setUp();
    await clock.settle(client.withLock('lock', () => {}));
    const grant = client.lease.grant.bind(client.lease);
    vi.spyOn(client.lease, 'grant').mockImplementationOnce((...args) => sleep(clock, 7_000).then(() => grant(...args)));
    await clock.settle(client.withLock('lock', () => {}));
    await clock.run(7_000);
    calls();
    await clock.settle(client.withLock('lock', () => {}));
    expect(calls()).toContain('LeaseGrant');
  });

  test('aborts all of its holders when it is revoked', async () => {
    const { cluster, clock, client, hold } = setUp();
    const locks = [await hold(client, 'a'), await hold(client, 'b')];
    cluster.endLease([...cluster.leases.keys()][0]!);
    client.kv.txn = () => Promise.reject(new KvError('noLeader'));
    await clock.run(3_400);
    expect(locks.map(({ isHeld }) => isHeld())).toEqual([false, false]);
  });

  test('aborts only the holder whose key is deleted, within a third of the TTL', async () => {
    const { cluster, clock, client, hold } = setUp();
    const [broken, other, next] = [await hold(client, 'a'), await hold(client, 'b'), await hold(client, 'a')];
    await clock.run(20_000);
    await cluster.client().kv.delete(Object.keys(cluster.state)[0]!);
    await clock.run(3_334);
    expect([broken, other, next].map(({ isHeld }) => isHeld())).toEqual([false, true, true]);
    expect(await broken.release()).toMatchObject({ reason: { name: 'LeaseLostError', kind: 'gone' } });
    await clock.run(20_000);
    expect([other.isHeld(), next.isHeld()]).toEqual([true, true]);
  });

  test('keeps its holders while their keys cannot be read', async () => {
    const { clock, client, hold } = setUp();
    const lock = await hold(client, 'lock');
    client.kv.txn = () => Promise.reject(new KvError('noLeader'));
    await clock.run(30_000);
    expect(lock.isHeld()).toBe(true);
  });

  test('is revoked in the background if the release of its only lock fails', async () => {
    const { cluster, clock, client, hold } = setUp();
    const lock = await hold(client, 'lock');
    cluster.network.dropsRequest = () => true;
    await lock.release();
    cluster.network.dropsRequest = () => false;
    await clock.run(1_000);
    expect([cluster.state, clock.timerCount]).toEqual([{}, 0]);
  });

  test('is left to expire if the outage outlasts it', async () => {
    const { cluster, clock, client, hold } = setUp();
    const lock = await hold(client, 'lock');
    cluster.network.dropsRequest = () => true;
    await lock.release();
    await clock.run(20_000);
    expect(clock.timerCount).toBe(0);
  });

  test('keeps its other holders if a key may not be deleted', async () => {
    const { cluster, clock, client, hold } = setUp();
    const [other, lock] = [await hold(client, 'other'), await hold(client, 'lock')];
    deny(client, 'lock');
    await lock.release();
    await clock.run(30_000);
    expect(other.isHeld()).toBe(true);
    expect(await other.release()).toMatchObject({ status: 'fulfilled' });
    expect([cluster.state, clock.timerCount]).toEqual([{}, 0]);
  });

  test('is replaced if one of its keys makes the cluster deny new ones', async () => {
    const { cluster, clock, client, hold, calls } = setUp();
    const lock = await hold(client, 'forbidden');
    deny(client, `locks/a/${[...cluster.leases.keys()][0]!.toString(16)}`);
    expect(await clock.settle(client.withLock('locks/a', () => 'held'))).toBe('held');
    await clock.settle(client.withLock('locks/a', () => {}));
    calls();
    await clock.settle(client.withLock('locks/a', () => {}));
    expect([calls().filter((call) => call !== 'LeaseKeepAlive'), lock.isHeld()]).toEqual([['Txn', 'Txn'], true]);
  });

  test('and the other locks of a batch survive a lock that is rejected', async () => {
    const { clock, client } = setUp();
    deny(client, 'secret');
    const all = ['a', 'secret', 'b'].map((name) => client.withLock(name, () => sleep(clock, 5_000).then(() => name)));
    expect(await clock.settle(Promise.allSettled(all))).toMatchObject([
      { value: 'a' },
      { reason: { code: 'permissionDenied' } },
      { value: 'b' },
    ]);
  });
});

describe('waiters', () => {
  test('acquire the lock in the order of their calls, across clients and mutexes', async () => {
    const { cluster, clock, client, hold } = setUp();
    const other = cluster.client();
    const holder = await hold(client, 'lock');
    const order: number[] = [];
    const waiting: Promise<unknown>[] = [];
    for (const [i, waiter] of [client, other, client, client, undefined, other, client].entries()) {
      const mutex = new Mutex(await Session.open(other), 'lock');
      const enter = () => order.push(i);
      waiting.push(
        waiter?.withLock('lock', enter) ??
          mutex
            .lock()
            .then(enter)
            .then(() => mutex.unlock()),
      );
      await clock.run(1);
    }
    await holder.release();
    await clock.settle(Promise.all(waiting));
    expect(order).toEqual([0, 1, 2, 3, 4, 5, 6]);
  });

  test('take over with no request but the release', async () => {
    const { cluster, clock, client, hold, calls } = setUp();
    await hold(client, 'keeps the lease');
    const holders = [];
    for (const each of [client, client, cluster.client()]) holders.push(await hold(each, 'lock'));
    for (const next of [1, 2]) {
      calls();
      await holders[next - 1]!.release();
      await clock.run(0);
      expect([calls(), holders.findIndex(({ isHeld }) => isHeld())]).toEqual([['Txn'], next]);
    }
  });

  test('whose key is deleted go to the back of the queue', async () => {
    const { cluster, clock, client, hold } = setUp();
    const [first, second, third] = [await hold(client, 'lock'), await hold(client, 'lock'), await hold(client, 'lock')];
    await client.kv.delete(Object.keys(cluster.state)[1]!);
    await clock.run(0);
    await first.release();
    await clock.run(0);
    expect([second.isHeld(), third.isHeld()]).toEqual([false, true]);
    await third.release();
    await clock.run(0);
    expect(second.isHeld()).toBe(true);
  });

  test('whose key is deleted do not take over from a holder in their process while the watch lags', async () => {
    const { cluster, clock, client, hold } = setUp();
    const other = cluster.client();
    const resumed = new Deferred<void>();
    const watch = client.watch.bind(client);
    client.watch = (key, options) => {
      const watcher = watch(key, options);
      const updates = watcher[Symbol.asyncIterator]();
      const next = () => resumed.promise.then(() => updates.next());
      return Object.assign(watcher, { [Symbol.asyncIterator]: () => ({ next }) });
    };
    const [first, second, third] = [await hold(client, 'lock'), await hold(client, 'lock'), await hold(other, 'lock')];
    await other.kv.delete(Object.keys(cluster.state)[1]!);

    await first.release();
    await clock.run(0);

    expect([second.isHeld(), third.isHeld()]).toEqual([false, true]);
    resumed.resolve();
    await third.release();
    await clock.run(0);
    expect(second.isHeld()).toBe(true);
  });

  test('do not run if their lease may have expired by the time they reach the front', async () => {
    const { cluster, clock, client, hold } = setUp();
    const holder = await hold(cluster.client(), 'lock');
    const waiter = await hold(client, 'lock');
    const [, staleKey] = Object.keys(cluster.state);
    // The host was suspended, which only the wall clock shows.
    const wallMs = clock.wallMs.bind(clock);
    clock.wallMs = () => wallMs() + 60_000;
    await holder.release();
    await clock.run(0);
    expect([waiter.isHeld(), staleKey! in cluster.state]).toEqual([true, false]);
  });

  test('that call at the same time get rising tokens', async () => {
    const { clock, client, hold } = setUp();
    await hold(client, 'keeps the lease');
    const tokens: number[] = [];
    const record = ({ token }: { token: number }) => tokens.push(token);
    const all = [client.tryWithLock('lock', record), ...[1, 2, 3, 4].map(() => client.withLock('lock', record))];
    await clock.settle(Promise.all(all));
    expect(tokens).toHaveLength(5);
    expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => a - b));
  });

  test('wait for the holder of a nested name, but not the reverse', async () => {
    const { clock, client, hold } = setUp();
    const [inner, outer] = [await hold(client, 'order/7'), await hold(client, 'order')];
    expect([inner.isHeld(), outer.isHeld()]).toEqual([true, false]);
    await inner.release();
    await clock.run(0);
    expect([outer.isHeld(), (await hold(client, 'order/8')).isHeld()]).toEqual([true, true]);
  });

  test('wait for the holder of a nested name that joined in the same batch', async () => {
    const { clock, client, hold } = setUp();
    // This name sorts after every key of the outer lock.
    const [inner, outer] = await Promise.all([hold(client, 'order/x'), hold(client, 'order')]);
    expect([inner.isHeld(), outer.isHeld()]).toEqual([true, false]);
    await inner.release();
    await clock.run(0);
    expect(outer.isHeld()).toBe(true);
  });
});

describe('a long queue', () => {
  /** Records the number of keys in each range response of a client. */
  function readSizes({ kv }: Client): number[] {
    const sizes: number[] = [];
    const get = kv.get.bind(kv);
    kv.get = async (...args) => {
      const response = await get(...args);
      sizes.push(response.kvs.length);
      return response;
    };
    return sizes;
  }

  test('runs in the order of the calls, and is read once', async () => {
    const { clock, client, hold } = setUp();
    const holder = await hold(client, 'lock');
    const sizes = readSizes(client);
    const order: number[] = [];
    const all = Array.from({ length: 200 }, (_, i) => client.withLock('lock', () => order.push(i)));
    await clock.run(100);
    await holder.release();
    await clock.settle(Promise.all(all));
    expect([order, sizes.length]).toEqual([[...all.keys()], 1]);
  });

  test('is not read by a client that has one waiter in it, which keeps its place', async () => {
    const { cluster, clock, client, hold } = setUp();
    const holder = await hold(client, 'lock');
    const other = cluster.client();
    const sizes = readSizes(other);
    const order: number[] = [];
    const all: Promise<unknown>[] = [];
    for (let i = 0; i < 72; i++) {
      all.push((i === 70 ? other : client).withLock('lock', () => order.push(i)));
      await clock.run(1);
    }
    await holder.release();
    await clock.settle(Promise.all(all));
    expect([order, Math.max(...sizes), cluster.watches.watchCount]).toEqual([[...all.keys()], 2, 0]);
  });

  test('of ordinary keys is reported without loading it', async () => {
    const { cluster, clock, client } = setUp();
    for (let i = 0; i < 20; i++) cluster.put(`orders/${i}`, 'data');
    const sizes = readSizes(client);
    const outcomes = await clock.settle(Promise.allSettled([1, 2, 3].map(() => client.withLock('orders', () => {}))));
    expect(outcomes).toMatchObject(Array(3).fill({ reason: { name: 'LockNameConflictError', key: 'orders/0' } }));
    expect(Math.max(...sizes)).toBe(2);
  });

  test('retries only its first call while requests time out', async () => {
    const { cluster, clock, client } = setUp();
    cluster.network.dropsRequest = (path) => path.endsWith('Txn');
    const order: number[] = [];
    const all = Array.from({ length: 100 }, (_, i) => client.withLock('lock', () => order.push(i)));
    await clock.run(30_000);
    expect(cluster.network.seen.filter(({ path }) => path.endsWith('Txn')).length).toBeLessThan(5);
    cluster.network.dropsRequest = () => false;
    await clock.settle(Promise.all(all));
    expect(order).toEqual([...all.keys()]);
  });

  test('loses a call that gives up before it has joined, without a request', async () => {
    const { cluster, clock, client } = setUp();
    cluster.network.dropsRequest = (path) => path.endsWith('Txn');
    const all = [{}, { timeoutMs: 100 }, {}].map((options) => client.withLock('lock', () => 'held', options));
    const outcomes = Promise.allSettled(all);
    await clock.run(1_000);
    expect(cluster.network.seen.filter(({ path }) => path.endsWith('Txn'))).toHaveLength(1);
    cluster.network.dropsRequest = () => false;
    expect(await clock.settle(outcomes)).toMatchObject([{ value: 'held' }, { status: 'rejected' }, { value: 'held' }]);
  });
});

test('each lock has one holder and rising tokens while requests and responses are lost', async () => {
  await fc.assert(
    fc.asyncProperty(fc.integer(), async (seed) => {
      const { cluster, clock, client } = setUp();
      const random = new SeededRandom(seed);
      const faults = ['before', 'after'] as const;
      cluster.fault = () => faults[random.below(12)] ?? 'none';
      const holders = new Set<string>();
      const tokens = new Map<string, number>();
      const spaces = [client, client.namespace(''), cluster.client()];
      const contend = async (_: unknown, i: number): Promise<void> => {
        for (let round = 0; round < 4; round++) {
          const name = `lock-${random.below(2)}`;
          await spaces[i % spaces.length]![random.below(4) === 0 ? 'tryWithLock' : 'withLock'](name, async (lock) => {
            expect([holders.has(name), lock.token > (tokens.get(name) ?? 0)]).toEqual([false, true]);
            holders.add(name);
            tokens.set(name, lock.token);
            await sleep(clock, random.below(20));
            holders.delete(name);
          });
        }
      };
      await clock.settle(Promise.all(Array.from({ length: 9 }, contend)));
      await clock.run(10_000);
      expect([cluster.state, clock.timerCount]).toEqual([{}, 0]);
    }),
    { numRuns: 20, examples: [[1_329_364_649]] },
  );
});
