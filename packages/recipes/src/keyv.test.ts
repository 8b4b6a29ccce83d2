import { MiniCluster } from '@quorate/client/testing';
import { expect, test } from 'vitest';
import { KeyvStore } from './keyv.ts';
import { captureWarnings } from './queue/testing/queue-cluster.ts';

function setUp() {
  const cluster = new MiniCluster();
  const store = (namespace?: string) => Object.assign(new KeyvStore(cluster.client()), { namespace });
  return { cluster, store };
}

test("another namespace's write does not replace a value stored with useKeyPrefix: false", async () => {
  const { store } = setUp();
  const [pages, users] = [store('pages'), store('users')];
  await pages.set('users:1', 'a page');
  await users.set('users:1', 'a user');
  expect([await pages.get('users:1'), await users.get('users:1')]).toEqual(['a page', 'a user']);
  await users.delete('users:1');
  expect(await pages.get('users:1')).toBe('a page');
});

test('reads a key with a colon that 0.9.0 stored with useKeyPrefix: false, until it is cleared', async () => {
  const { cluster, store } = setUp();
  const pages = store('pages');
  cluster.put('keyv/home:de', 'old');
  expect(await pages.get('home:de')).toBe('old');
  await pages.clear();
  expect(await pages.get('home:de')).toBeUndefined();
});

test('iterating without a namespace skips the marker of a cleared namespace', async () => {
  const { store } = setUp();
  await store().set('a', 'value');
  await store('pages').clear();
  const entries = [];
  for await (const entry of store().iterator()) entries.push(entry);
  expect(entries).toEqual([['a', 'value']]);
});

test('rejects a ttl that is not a number, and warns because Keyv swallows the error', async () => {
  const { cluster, store } = setUp();
  const warnings = captureWarnings();
  const message = "the ttl of a Keyv value must be a number of milliseconds, not '1h'";
  await expect(store().set('a', 'value', '1h' as never)).rejects.toThrow(new TypeError(message));
  expect([cluster.state, warnings]).toEqual([{}, [message]]);
});

test('does not mistake a long ttl for one in the wrong unit', async () => {
  const warnings = captureWarnings();
  await setUp().store().set('a', 'value', 5_000_000);
  expect(warnings).toEqual([]);
});

test("writes a value with a TTL through a wrapper of the handle's text", async () => {
  const db = new MiniCluster().client();
  const text = {
    put: (key: string, value: string, options: object) => db.text.put(key, btoa(value), options),
    get: async (key: string) => atob((await db.text.get(key))!),
  };
  const store = new KeyvStore(new Proxy(db, { get: (_, name) => (name === 'text' ? text : Reflect.get(db, name)) }));
  await store.set('a', 'secret', 60_000);
  const [stored] = (await db.kv.get('keyv/a')).kvs;
  expect([await store.get('a'), String(stored!.value), stored!.lease !== 0n]).toEqual(['secret', btoa('secret'), true]);
});
