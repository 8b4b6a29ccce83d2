/**
 * Sends random calls through unstorage, once to its memory driver and once to two replicas of
 * `quorateDriver`. Its doc comment lists the intended differences.
 */
import type { Timer } from '@quorate/base';
import { fuzz, fuzzing } from '@quorate/base/testing';
import { KvError } from '@quorate/client';
import { callerAccess } from '@quorate/client/internal';
import { quorateDriver } from '@quorate/recipes/unstorage';
import fc from 'fast-check';
import { createStorage, type Driver, type Storage, type StorageValue, snapshot } from 'unstorage';
import memoryDriver from 'unstorage/drivers/memory';
import { expect, onTestFinished, test, vi } from 'vitest';
import { TimedCluster, useFakeDate } from './timed-cluster.ts';

useFakeDate();

const key = fc.constantFrom('a', 'a:b', 'a/b/ü', 'ab', 'mount:a', 'mount:a:b');
const base = fc.constantFrom('', 'a', 'a:b', 'mount', 'mount:a');
const value = fc.constantFrom<StorageValue>('text', '', '1', 0, false, null, { list: [1] });
// Below 20 seconds, keys share no leases and expire on time.
const options = fc.record({
  ttl: fc.constantFrom(undefined, 0, 2, 15, 1e10 + 1, Number.POSITIVE_INFINITY, Number.NaN),
});
const items = fc.uniqueArray(fc.record({ key, value, options }), { selector: (item) => item.key });
const bytes = fc.uint8Array({ max: 127, maxLength: 3 }).map((array) => Buffer.from(array));
const callOf = (method: keyof Storage, ...args: fc.Arbitrary<unknown>[]) =>
  fc.record({ method: fc.constant(method), args: fc.tuple(...args) });
const call = fc.oneof(
  { weight: 3, arbitrary: callOf('setItem', key, value, options) },
  callOf('setItems', items),
  callOf('setItemRaw', key, bytes, options),
  callOf('setMeta', key, fc.constant({ owner: 'ada' })),
  callOf('getItem', key),
  callOf('getItems', fc.array(key, { maxLength: 3 })),
  callOf('getItemRaw', key),
  callOf('getMeta', key),
  callOf('hasItem', key),
  callOf('getKeys', base, fc.record({ maxDepth: fc.constantFrom(undefined, 0, 1) })),
  callOf('removeItem', key, fc.record({ removeMeta: fc.boolean() })),
  callOf('clear', base),
);
const step = fc.record({ waitMs: fc.constantFrom(0, 0, 2_000, 2_001, 15_000), replica: fc.nat(1), call });

test('quorateDriver behaves like the memory driver with TTLs', fuzzing, async () => {
  await fuzz(
    fc.tuple(fc.constantFrom(0, 5), fc.array(step, { maxLength: 30, size: 'max' })),
    60,
    async ([ttl, steps]) => {
      const cluster = new TimedCluster();
      const reference = storageOf(() => expiringMemoryDriver(cluster, ttl));
      const replicas = [cluster.client(), cluster.client()].map((db) =>
        storageOf((base) => quorateDriver(db, { base, ttl })),
      );
      for (const { waitMs, replica, call } of steps) {
        cluster.wait(waitMs);
        const send = async (storage: Storage): Promise<unknown> => {
          const result = await Reflect.apply(storage[call.method], storage, call.args);
          return call.method === 'getKeys' ? result.sort() : result;
        };
        const expected = await send(reference);
        expect(await send(replicas[replica]!)).toEqual(expected);
      }
      expect(await snapshot(replicas[0]!, '')).toEqual(await snapshot(reference, ''));
    },
  );
});

test('an enclosing base lists and watches the items of an inner one, but not their deadlines', async () => {
  const db = new TimedCluster().client();
  const outer = createStorage({ driver: quorateDriver(db, { base: 'app' }) });
  const inner = createStorage({ driver: quorateDriver(db, { base: 'app/cache' }) });
  const changed: string[] = [];
  await outer.watch((_event, name) => changed.push(name));
  await inner.setItem('k', 1, { ttl: 60 });
  await outer.setItem('last', 1);
  await expect.poll(() => changed).toEqual(['cache:k', 'last']);
  expect(await outer.getKeys()).toEqual(['cache:k', 'last']);
  await outer.dispose();
});

test.for(['setItem', 'setItemRaw'] as const)('%s rejects text that UTF-8 would alter', async (method) => {
  const storage = createStorage({ driver: quorateDriver(new TimedCluster().client()) });
  const write: (key: string, value: string) => Promise<void> = storage[method];
  await write('k', 'a😀');
  await expect(write('k', 'a😀'.slice(0, 2))).rejects.toThrow('unpaired surrogate');
  expect(await storage.getItem('k')).toBe('a😀');
});

test('reads of permanent and missing items take one request, and need no permission for deadlines', async () => {
  const db = new TimedCluster().client();
  const storage = createStorage({ driver: quorateDriver(db) });
  await storage.setItem('a', 1);
  const unary = vi.spyOn(db, 'unary');
  const reads = ['a', 'missing'].flatMap((name) => [storage.getItem(name), storage.hasItem(name)]);
  expect(await Promise.all(reads)).toEqual([1, true, null, false]);
  const requests = unary.mock.calls.map(([{ request }, message]) => request.encode(request.create(message)));
  expect(requests.map((bytes) => Buffer.from(bytes).includes('~deadline'))).toEqual([false, false, false, false]);
});

test.for(['its own ttl', 'an earlier write', 'an earlier read'])(
  'a read of an item with a TTL takes one request in a driver with %s',
  async (cause) => {
    const db = new TimedCluster().client();
    const writer = createStorage({ driver: quorateDriver(db) });
    await writer.setItem('a', 1, { ttl: 10 });
    const other = createStorage({ driver: quorateDriver(db, cause === 'its own ttl' ? { ttl: 10 } : {}) });
    if (cause === 'an earlier read') await other.getItem('a');
    const reader = cause === 'an earlier write' ? writer : other;
    const unary = vi.spyOn(db, 'unary');
    expect([await reader.getItem('a'), await reader.hasItem('a')]).toEqual([1, true]);
    expect(unary).toHaveBeenCalledTimes(2);
  },
);

test('an embedded handle reads a permanent item with a plain get, which needs no request', async () => {
  const db = new TimedCluster().client();
  const isEmbedded = vi.spyOn(callerAccess, 'isEmbedded').mockReturnValue(true);
  onTestFinished(() => isEmbedded.mockRestore());
  const storage = createStorage({ driver: quorateDriver(db, { ttl: 10 }) });
  await storage.setItem('a', 1, { ttl: 0 });
  const txn = vi.spyOn(db.kv, 'txn');
  expect(await storage.getItem('a')).toBe(1);
  expect(txn).not.toHaveBeenCalled();
});

test('a driver with a ttl stops reading the deadlines of permanent items once that is denied', async () => {
  const db = new TimedCluster().client();
  const storage = createStorage({ driver: quorateDriver(db, { ttl: 10 }) });
  await storage.setItem('a', 1, { ttl: 0 });
  const txn = vi.spyOn(db.kv, 'txn').mockRejectedValue(new KvError('permissionDenied'));
  expect([await storage.getItem('a'), await storage.getItem('a')]).toEqual([1, 1]);
  expect(txn).toHaveBeenCalledOnce();
});

function storageOf(driver: (base: string) => Driver): Storage {
  return createStorage({ driver: driver('root') }).mount('mount', driver('mounted'));
}

/** The memory driver ignores `ttl`, and returns the type that was written instead of the one asked for. */
function expiringMemoryDriver(cluster: TimedCluster, ttlDefault: number): Driver {
  const driver = memoryDriver();
  const timers = new Map<string, Timer>();
  const setItem: Driver['setItem'] = (name, item, { ttl = ttlDefault } = {}) => {
    timers.get(name)?.cancel();
    if (ttl > 0)
      timers.set(
        name,
        cluster.after(ttl, () => driver.removeItem!(name, {})),
      );
    return driver.setItem!(name, String(item), {});
  };
  const getItemRaw = (name: string): Buffer | null => {
    const text = driver.getItem(name) as string | null;
    return text === null ? null : Buffer.from(text);
  };
  return { ...driver, setItem, setItemRaw: setItem, getItemRaw };
}
