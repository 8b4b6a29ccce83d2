import { Deferred } from '@quorate/base';
import { KvError, RpcError, StatusCode } from '@quorate/client';
import { MiniCluster } from '@quorate/client/testing';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Cache, type CacheOptions } from './cache.ts';

const caches: Cache[] = [];
afterEach(() => {
  for (const cache of caches.splice(0)) cache.close();
});

async function setUp(options: Partial<CacheOptions> = {}) {
  const cluster = new MiniCluster();
  const make = (): Cache => {
    const cache = new Cache(cluster.client(), 'users', { ttl: 60, ...options });
    caches.push(cache);
    return cache;
  };
  const [here, there] = [make(), make()];
  const { clock } = cluster;
  const value = async <T>(promise: Promise<T>): Promise<T> => {
    await clock.outcome(promise);
    return promise;
  };
  await clock.run(10);
  return { cluster, clock, here, there, value };
}

describe('a cache', () => {
  test('loads a value in one process while the others wait', async () => {
    const { cluster, clock, here, there, value } = await setUp();
    const computed = new Deferred<string>();
    let count = 0;
    const compute = (): Promise<string> => {
      count += 1;
      return computed.promise;
    };
    const all = Promise.all([here, here, there, there].map((cache) => cache.get('1', compute)));
    await clock.run(30_000);
    expect(count).toBe(1);
    computed.resolve('Ada');
    expect(await value(all)).toEqual(['Ada', 'Ada', 'Ada', 'Ada']);
    expect(count).toBe(1);
    expect(Object.keys(cluster.state)).toEqual(['cache/users/values/1']);
  });

  test('serves a value from memory until another process changes it', async () => {
    const { cluster, clock, here, there, value } = await setUp();
    await value(here.get('1', () => ({ name: 'Ada' })));
    await value(there.get('1'));
    const { length } = cluster.network.seen;
    expect(await there.get('1')).toEqual({ name: 'Ada' });
    expect(await here.get('1', () => 'other')).toEqual({ name: 'Ada' });
    expect(cluster.network.seen).toHaveLength(length);

    await value(here.set('1', { name: 'Grace' }));
    await clock.run(10);
    expect(await value(there.get('1'))).toEqual({ name: 'Grace' });
    expect(await value(here.delete('1'))).toBe(true);
    expect(await value(here.get('1'))).toBeUndefined();
    expect(await value(there.get('1', () => null))).toBeNull();
    await value(there.clear());
    expect(await value(there.get('1'))).toBeUndefined();
    expect(cluster.state).toEqual({});
  });

  test('deletes an entry without returning its value', async () => {
    const { cluster, here, value } = await setUp();
    await value(here.set('1', 'x'.repeat(100_000)));
    const serve = vi.spyOn(cluster.network, 'serveUnary');
    expect(await value(here.delete('1'))).toBe(true);
    expect(serve.mock.results.map((result) => result.value.length < 100)).toEqual([true]);
  });

  test.each([
    ['code', 499, true],
    ['code', 500, false],
    [undefined, 499, true],
    [undefined, 500, false],
  ])('deletes the value %s after %i ms of its 500, and returns %s', async (stored, afterMs, isDeleted) => {
    const { cluster, clock, here, value } = await setUp({ ttl: 0.5 });
    const wallMs = vi.spyOn(clock, 'wallMs').mockReturnValue(9_500);
    await value(here.set('1', stored));
    expect(JSON.parse(cluster.state['cache/users/values/1']!)).toEqual({ expires: 10_000, value: stored });
    wallMs.mockReturnValue(9_500 + afterMs);
    expect([await value(here.delete('1')), cluster.state]).toEqual([isDeleted, {}]);
  });

  test('returns true when it deletes an entry of 0.12.0', async () => {
    const { cluster, clock, here, value } = await setUp();
    for (const stored of [1, undefined]) {
      cluster.put('cache/users/values/1', JSON.stringify({ value: stored, expires: clock.wallMs() + 1_000 }));
      expect(await value(here.delete('1'))).toBe(true);
    }
  });

  test('neither returns nor clears the entries of a cache whose name extends its own', async () => {
    const { cluster, clock, here, value } = await setUp();
    const other = new Cache(cluster.client(), 'users/admins', { ttl: 60, localBytesMax: 0 });
    await value(here.set('values/1', 'user'));
    await value(here.get('values/1'));
    await value(other.set('1', 'admin'));
    await clock.run(10);
    expect(await value(here.get('values/1'))).toBe('user');
    await value(here.clear());
    expect(Object.keys(cluster.state)).toEqual(['cache/users/admins/values/1']);
  });

  test('clears in several writes if one is too large', async () => {
    const cluster = new MiniCluster();
    const db = cluster.client();
    for (const key of ['admins/values/1', 'claims/1', 'values/2']) cluster.put(`cache/users/${key}`, '');
    vi.spyOn(db.kv, 'txn').mockRejectedValueOnce(new KvError('requestTooLarge'));
    await cluster.clock.settle(new Cache(db, 'users', { ttl: 60, localBytesMax: 0 }).clear());
    expect(Object.keys(cluster.state)).toEqual(['cache/users/admins/values/1']);
  });

  test('rejects a name whose keys are among those of another cache', () => {
    const db = new MiniCluster().client();
    const create = (name: string) => () => new Cache(db, name, { ttl: 60, localBytesMax: 0 });
    for (const name of ['a/b', 'values', 'a/values2']) expect(create(name)).not.toThrow();
    expect(create('a/claims')).toThrow("the keys of cache 'a/claims' overlap with those of a cache named 'a'");
  });

  test('expires a value on time even if its lease lives on', async () => {
    const { clock, here, there, value } = await setUp({ ttl: 0.5 });
    expect(await value(here.get('1', () => 'old'))).toBe('old');
    clock.skip(499);
    expect(await value(there.get('1', () => 'new'))).toBe('old');
    clock.skip(1);
    expect(await value(there.get('1'))).toBeUndefined();
    expect(await value(there.get('1', () => 'new'))).toBe('new');
    expect(await value(here.get('1'))).toBe('new');
  });

  test('caches nothing when a loader throws, and lets a waiting process load', async () => {
    const { cluster, clock, here, there, value } = await setUp();
    const failing = new Deferred<string>();
    const failed = expect(here.get('1', () => failing.promise)).rejects.toThrow('no database');
    await clock.run(10);
    const waiting = there.get('1', () => 'Ada');
    await clock.run(10);
    failing.reject(new Error('no database'));
    expect(await value(waiting)).toBe('Ada');
    await failed;
    expect(Object.keys(cluster.state)).toEqual(['cache/users/values/1']);
  });

  test('does not store a value whose load started before a delete', async () => {
    const { clock, here, there, value } = await setUp();
    const old = new Deferred<string>();
    const early = here.get('1', () => old.promise);
    await clock.run(10);
    await value(there.delete('1'));
    await clock.run(10);
    expect(await value(here.get('1', () => 'new'))).toBe('new');
    old.resolve('old');
    expect(await value(early)).toBe('old');
    expect([await value(here.get('1')), await value(there.get('1'))]).toEqual(['new', 'new']);
  });

  test('lets another process load when the claim holder crashes', async () => {
    const { cluster, clock, here, there, value } = await setUp();
    void here.get('1', () => new Promise(() => {})).catch(() => {});
    await clock.run(10);
    const waiting = there.get('1', () => 'Ada');
    await clock.run(10);
    for (const lease of [...cluster.leases.keys()]) cluster.endLease(lease);
    expect(await value(waiting)).toBe('Ada');
  });

  test('does not renew a claim that a delayed request recreated after its retry', async () => {
    const { cluster, clock, here, value } = await setUp();
    const { network } = cluster;
    const isTxn = ({ path }: { path: string }): boolean => path.endsWith('/Txn');
    cluster.beforeCall = (path) => {
      if (isTxn({ path }) && network.seen.filter(isTxn).length === 1)
        throw new RpcError({ status: StatusCode.UNAVAILABLE, details: 'connection reset', endpoint: '', sent: true });
    };
    expect(await value(here.get('1', () => 'Ada'))).toBe('Ada');
    await value(here.delete('1'));
    const { endpoint, path, request } = network.seen.find(isTxn)!;
    await network.serveUnary(endpoint, path, request);
    await clock.run(30_000);
    const renewals = [...network.openStreams].filter((stream) => stream.path.endsWith('/LeaseKeepAlive'));
    expect([Object.keys(cluster.state), renewals.length]).toEqual([['cache/users/claims/1'], 0]);
  });

  test('evicts the least recently used values from memory', async () => {
    const { cluster, here, value } = await setUp({ localBytesMax: 3_000 });
    const name = 'x'.repeat(1_000);
    for (const key of ['1', '2']) await value(here.get(key, () => name));
    await here.get('1');
    await value(here.get('3', () => name));
    const reads = async (key: string): Promise<number> => {
      const { length } = cluster.network.seen;
      await value(here.get(key));
      return cluster.network.seen.length - length;
    };
    expect([await reads('1'), await reads('3'), await reads('2')]).toEqual([0, 0, 1]);
  });

  test('drops its local copies when changes may have been missed', async () => {
    const { cluster, clock, here, value } = await setUp();
    await value(here.get('1', () => 'old'));
    cluster.wipe();
    await clock.run(5_000);
    expect(await value(here.get('1', () => 'new'))).toBe('new');
  });

  test('serves local copies and loads locally during an outage', async () => {
    const { cluster, clock, here, value } = await setUp();
    await value(here.get('1', () => 'Ada'));
    for (const endpoint of cluster.network.behavior.keys()) cluster.network.behavior.set(endpoint, 'refused');
    cluster.watches.cut();
    expect(await value(here.get('1', () => 'other'))).toBe('Ada');
    expect(await value(here.get('2', () => 'Grace'))).toBe('Grace');
    expect(await here.get('2', () => 'other')).toBe('Grace');
    await expect(value(here.get('3'))).rejects.toThrow();
    clock.skip(60_000);
    expect(await value(here.get('1', () => 'Ada again'))).toBe('Ada again');
    expect(await here.get('1', () => 'other')).toBe('Ada again');
  });

  test('drops a value from an outage when the cluster responds again', async () => {
    const { cluster, clock, here, there, value } = await setUp();
    cluster.beforeCall = () => {
      throw new RpcError({ status: StatusCode.DEADLINE_EXCEEDED, details: 'timeout', endpoint: '', sent: true });
    };
    await value(here.get('1', () => 'offline'));
    await clock.run(20_000);
    expect(await here.get('1')).toBe('offline');
    cluster.beforeCall = () => {};
    await value(there.delete('1'));
    await clock.run(1_000);
    expect(await value(here.get('1', () => 'new'))).toBe('new');
  });

  test('does not replace a value from an outage with one that it has deleted', async () => {
    const { cluster, clock, here, value } = await setUp();
    const delayed: (() => void)[] = [];
    for (const stream of cluster.watches.streams) {
      const send = stream.send.bind(stream);
      stream.send = (message) => void delayed.push(() => send(message));
    }
    await value(here.set('1', 'deleted'));
    await value(here.delete('1'));
    cluster.beforeCall = () => {
      throw new RpcError({ status: StatusCode.DEADLINE_EXCEEDED, details: 'timeout', endpoint: '', sent: true });
    };
    expect(await value(here.get('1', () => 'offline'))).toBe('offline');
    cluster.beforeCall = () => {};
    // Both caches get the event of the `set`.
    for (const deliver of delayed.slice(0, 2)) deliver();
    await clock.run(10);
    expect(await value(here.get('1'))).toBeUndefined();
  });

  test('does not keep a local copy of a value that was invalidated during its load', async () => {
    const { clock, here, there, value } = await setUp();
    const old = new Deferred<string>();
    const early = here.get('1', () => old.promise);
    await clock.run(10);
    await value(there.delete('1'));
    old.resolve('old');
    expect(await value(early)).toBe('old');
    expect(await value(here.get('1'))).toBeUndefined();
  });

  test('expires each entry after its own ttl', async () => {
    const { clock, here, there, value } = await setUp();
    await value(here.set('short', 1, { ttl: 5 }));
    await value(here.get('long', () => 2, { ttl: 600 }));
    await value(here.set('default', 3));
    const read = () => value(Promise.all(['short', 'long', 'default'].map((key) => there.get(key))));
    clock.skip(5_000);
    expect(await read()).toEqual([undefined, 2, 3]);
    clock.skip(60_000);
    expect(await read()).toEqual([undefined, 2, undefined]);
  });

  test('aborts a loader that times out, and lets another process load', async () => {
    const { clock, here, there, value } = await setUp();
    const signals: AbortSignal[] = [];
    const hang = ({ signal }: { signal: AbortSignal }) => new Promise(() => signals.push(signal));
    const failed = here.get('1', hang, { loaderTimeoutMs: 500 }).catch((error) => error);
    await clock.run(10);
    expect(await value(there.get('1', () => 'Ada'))).toBe('Ada');
    expect(await failed).toMatchObject({
      name: 'TimeoutError',
      message: "the loader of key '1' of cache 'users' timed out after 500 ms",
    });
    expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
  });

  test('a hung loader blocks its key for a minute by default', async () => {
    const { clock, here, there } = await setUp();
    const outcomes: unknown[] = [];
    void here.get('1', () => new Promise(() => {})).catch((error) => outcomes.push(error.name));
    await clock.run(10);
    void there.get('1', () => 'Ada').then((name) => outcomes.push(name));
    await clock.run(59_000);
    expect(outcomes).toEqual([]);
    await clock.run(2_000);
    expect(outcomes).toEqual(['TimeoutError', 'Ada']);
  });

  test('the timeout of a hung loader does not keep the process alive', async () => {
    const { clock, here } = await setUp({ loaderTimeoutMs: 12_345 });
    const after = clock.after.bind(clock);
    const unreferencedMs: number[] = [];
    vi.spyOn(clock, 'after').mockImplementation((delayMs, fn) => ({
      ...after(delayMs, fn),
      unref: () => void unreferencedMs.push(delayMs),
    }));
    void here.get('1', () => new Promise(() => {})).catch(() => {});
    await clock.run(10);
    expect(unreferencedMs).toContain(12_345);
  });

  test("callers cannot change each other's value, and the loader keeps its own", async () => {
    const { here, there, value } = await setUp();
    const loaded = { users: [{ name: 'Ada' }] };
    for (const cache of [here, here, there]) {
      const shared = (await value(cache.get('1', () => loaded))) as typeof loaded;
      expect(() => (shared.users[0]!.name = 'Bob')).toThrow(TypeError);
      expect(() => shared.users.pop()).toThrow(TypeError);
    }
    loaded.users.pop();
    expect(await here.get('1')).toEqual({ users: [{ name: 'Ada' }] });
  });

  test('rejects a value that would lose its content, and releases its claim', async () => {
    const { here, there, value } = await setUp();
    await expect(value(here.set('1', new Map()))).rejects.toThrow('cannot encode entry.value as JSON');
    await expect(value(here.get('1', () => new Map()))).rejects.toThrow('because it is a Map');
    expect(await value(there.get('1', () => 'Ada'))).toBe('Ada');
  });

  test('a caller that times out does not cancel the load for the others', async () => {
    const { here, value } = await setUp();
    const loaded = new Deferred<string>();
    const impatient = here.get('1', () => loaded.promise, { timeoutMs: 100 });
    const patient = here.get('1', () => 'other');
    await expect(value(impatient)).rejects.toThrow('context deadline exceeded');
    loaded.resolve('Ada');
    expect(await value(patient)).toBe('Ada');
  });

  test.each([
    ['the claim', 1],
    ['the value', 2],
  ])('returns a loaded value and reports it when the cluster rejects %s', async (_, rejectedTxn) => {
    const reports: unknown[] = [];
    const onStoreError = (error: unknown, key: string) => reports.push([(error as Error).message, key]);
    const { cluster, clock, here, value } = await setUp({ onStoreError });
    const details = 'etcdserver: mvcc: database space exceeded';
    let txnCount = 0;
    cluster.beforeCall = (path) => {
      if (path.endsWith('/Txn') && ++txnCount === rejectedTxn)
        throw new RpcError({ status: StatusCode.RESOURCE_EXHAUSTED, details, endpoint: '', sent: true });
    };
    expect(await value(here.get('1', () => 'Ada'))).toBe('Ada');
    await clock.run(10);
    expect([reports, cluster.state]).toEqual([[[details, '1']], {}]);
    expect(await value(here.get('1', () => 'Grace'))).toBe('Grace');
  });

  test('treats a numeric key as its text', async () => {
    const { here, value } = await setUp();
    const loaded = await value(here.get(7, () => ({ name: 'Ada' })));
    expect(await value(here.get('7'))).toBe(loaded);
    expect(await value(Promise.all([7, 8].map((key) => here.delete(key))))).toEqual([true, false]);
  });

  test('follows the changes of a key that ends with half of a character', async () => {
    const { clock, here, there, value } = await setUp();
    const key = 'search/😀'.slice(0, -1);
    await value(here.get(key, () => 'old'));
    await value(there.set(key, 'new'));
    await clock.run(10);
    expect(await value(here.get(key))).toBe('new');
  });

  test('rejects an array, bytes or a date as a key, because different ones have the same text', async () => {
    const { here, value } = await setUp();
    for (const key of [['user', { id: 1 }], Buffer.of(0x80), new Date(1)])
      await expect(value(here.get(key as never, () => 1))).rejects.toThrow('a cache key must be a string or a number');
    expect(await value(here.get(new URL('file:///a') as never, () => 1))).toBe(1);
  });

  test('rejects invalid keys, unknown options and extra arguments', async () => {
    const { here } = await setUp();
    await expect(here.get(undefined as never)).rejects.toThrow('a cache key must be a string or a number');
    await expect(here.set({ id: 1 } as never, 1)).rejects.toThrow('a cache key must be a string or a number');
    await expect(here.set('1', 1, { tll: 5 } as never)).rejects.toThrow('set has no option "tll"');
    await expect(here.set('1', 1, 60 as never)).rejects.toThrow('set takes its options as an object, not 60');
    await expect(here.get('1', { ttl: 5 } as never)).rejects.toThrow('get has no option "ttl"');
    await expect(here.get('1', () => 1, { loaderTimeoutMs: true } as never)).rejects.toThrow('loaderTimeoutMs must be');
    await expect(Reflect.apply(here.set, here, ['1', 1, {}, 'EX'])).rejects.toThrow("extra argument: 'EX'");
  });

  test('rejects invalid options, and calls after close', async () => {
    const client = new MiniCluster().client();
    expect(() => new Cache(Promise.resolve(client) as never, 'a', { ttl: 1 })).toThrow(
      'needs a client or an open member',
    );
    expect(() => new Cache(client, 'a', { ttl: 0 })).toThrow('ttl must be a number of seconds above 0, not 0');
    expect(() => new Cache(client, 'a', { ttl: 1, max: 5 } as never)).toThrow('a cache has no option "max"');
    const cache = new Cache(client, 'a', { ttl: 1 });
    cache.close();
    await expect(cache.get('1')).rejects.toThrow('the cache is closed');
  });
});
