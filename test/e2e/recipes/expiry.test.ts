/** Expiry in every adapter on a real member: after downtime and after a restore. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { nodeClock } from '@quorate/base/node';
import type { SessionData } from 'express-session';
import Keyv from 'keyv';
import type * as quorate from 'quorate';
import { Client, open } from 'quorate';
import { Cache } from 'quorate/cache';
import * as express from 'quorate/express-session';
import * as fastify from 'quorate/fastify-session';
import { KeyvStore } from 'quorate/keyv';
import * as unstorage from 'quorate/unstorage';
import { createStorage } from 'unstorage';
import { expect, onTestFinished, test, vi } from 'vitest';
import { useFakeDate } from '../../adapters/timed-cluster.ts';
import { runKvctlHere } from '../../support/cli/kvctl.ts';

useFakeDate();

/** Its date can be advanced without the monotonic time that leases count. */
const clock = { ...nodeClock, wallMs: () => Date.now() };
const advanceDate = (seconds: number): void => void vi.setSystemTime(Date.now() + seconds * 1_000);
const listenClientUrls = ['http://127.0.0.1:0'];

const sessionOf = (ttl: number) =>
  ({
    user: 'ada',
    cookie: { originalMaxAge: ttl * 1_000, expires: new Date(Date.now() + ttl * 1_000) },
  }) as unknown as SessionData;

interface Adapter {
  write(key: string, ttl: number): Promise<unknown>;
  read(key: string): Promise<unknown>;
}

function clientOf({ clientPorts }: quorate.Quorate, options: Partial<quorate.ClientOptions> = {}): Client {
  const client = new Client({ endpoints: [`127.0.0.1:${clientPorts[0]}`], clock, ...options });
  onTestFinished(() => client.close());
  return client;
}

function adaptersOf(db: Client): Record<string, Adapter> {
  const sessions = (store: express.SessionStore | fastify.SessionStore): Adapter => ({
    write: (key, ttl) => promisify(store.set.bind(store))(key, sessionOf(ttl)),
    read: (key) => promisify((store as express.SessionStore).get.bind(store))(key),
  });
  const storage = createStorage({ driver: unstorage.quorateDriver(db) });
  const keyv = new Keyv(new KeyvStore(db));
  const cache = new Cache(db, 'codes', { ttl: 1, localBytesMax: 0 });
  return {
    express: sessions(new express.SessionStore(db.namespace('express/'))),
    fastify: sessions(new fastify.SessionStore(db.namespace('fastify/'))),
    unstorage: { write: (key, ttl) => storage.setItem(key, 1, { ttl }), read: (key) => storage.getItem(key) },
    keyv: { write: (key, ttl) => keyv.set(key, 1, ttl * 1_000), read: (key) => keyv.get(key) },
    cache: { write: (key, ttl) => cache.set(key, 1, { ttl }), read: (key) => cache.get(key) },
  };
}

test.for(['downtime', 'a restore'])('no adapter returns an expired entry after %s', async (event) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-expiry-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [first, restored, file] = [join(directory, 'first'), join(directory, 'restored'), join(directory, 'backup.db')];
  {
    await using db = await open({ dataDir: first, listenClientUrls });
    for (const { write } of Object.values(adaptersOf(clientOf(db))))
      await Promise.all([write('short', 60), write('long', 600)]);
    const commands = [
      ['snapshot', 'save', file],
      ['snapshot', 'restore', file, '--data-dir', restored],
    ];
    for (const args of event === 'a restore' ? commands : [])
      expect(await runKvctlHere({ args }, `127.0.0.1:${db.clientPorts[0]}`)).toMatchObject({ code: 0 });
  }
  advanceDate(120);
  await using db = await open({ dataDir: event === 'a restore' ? restored : first, listenClientUrls });
  for (const [name, { read }] of Object.entries(adaptersOf(clientOf(db))))
    expect([name, Boolean(await read('short')), Boolean(await read('long'))]).toEqual([name, false, true]);
});

test('a copy of the keys does not apply an outdated deadline to an unstorage item', async () => {
  await using db = await open({ inMemory: true, clock });
  const [source, copy] = [db.namespace('source/'), db.namespace('copy/')];
  const storage = createStorage({ driver: unstorage.quorateDriver(source) });
  await storage.setItem('a', 'temporary', { ttl: 60 });
  await storage.setItem('a', 'permanent');
  for await (const [key, value] of source.text.scan('')) await copy.text.put(key, value);
  advanceDate(61);
  const copied = createStorage({ driver: unstorage.quorateDriver(copy) });
  expect([await copied.getItem('a'), await copied.getKeys()]).toEqual(['permanent', ['a']]);
});

test('an unstorage item that is written during clear keeps its deadline', async () => {
  await using db = await open({ inMemory: true, clock });
  const driver = unstorage.quorateDriver(db.namespace('app/'));
  await driver.setItem!('a', '1', { ttl: 60 });
  const txn = vi.spyOn(Object.getPrototypeOf(db.kv) as typeof db.kv, 'txn');
  txn.mockImplementationOnce(async function (this: typeof db.kv, ...args) {
    await driver.setItem!('b', '1', { ttl: 60 });
    return this.txn(...args);
  });
  await driver.clear!('', {});
  txn.mockRestore();
  expect(await driver.getKeys('', {})).toEqual(['b']);
  advanceDate(61);
  expect(await driver.getKeys('', {})).toEqual([]);
});

test('the permissions of earlier releases still work, and unstorage warns once of late expiry', async () => {
  await using db = await open({ inMemory: true, listenClientUrls });
  for (const name of ['root', 'app']) {
    await db.auth.userAdd(name, 'secret');
    await db.auth.roleAdd(name);
    await db.auth.userGrantRole(name, name);
  }
  await db.auth.roleGrantPermission('app', 'READWRITE', 'unstorage/', { prefix: true });
  await db.auth.roleGrantPermission('app', 'WRITE', 'cache/', { prefix: true });
  await db.json.put('cache/users/values/ada', { value: 1, expires: Date.now() + 60_000 });
  await db.auth.enable();
  const client = clientOf(db, { username: 'app', password: 'secret' });
  const cache = new Cache(client, 'users', { ttl: 60 });
  expect([await cache.delete('ada'), await cache.delete('ada')]).toEqual([true, false]);
  cache.close();
  const warnings: string[] = [];
  const onWarning = ({ message }: Error): void => void warnings.push(message);
  process.on('warning', onWarning);
  onTestFinished(() => void process.off('warning', onWarning));
  const storage = createStorage({ driver: unstorage.quorateDriver(client) });
  await storage.setItem('a', 1);
  expect([await storage.getItem('a'), warnings]).toEqual([1, []]);
  await storage.setItem('b', 2, { ttl: 60 });
  await storage.removeItem('a');
  expect([await storage.getItem('b'), await storage.getKeys()]).toEqual([2, ['b']]);
  await Promise.all([storage.removeItem('b'), storage.setItem('b', 3)]);
  expect(await storage.getItem('b')).toBe(3);
  await storage.clear();
  expect(await storage.hasItem('b')).toBe(false);
  expect(warnings).toEqual([expect.stringContaining('"unstorage~deadline/"')]);

  await db.auth.roleGrantPermission('app', 'READWRITE', 'unstorage~deadline/', { prefix: true });
  await storage.setItem('c', 3, { ttl: 60 });
  advanceDate(61);
  expect(await storage.getItem('c')).toBeNull();
});
