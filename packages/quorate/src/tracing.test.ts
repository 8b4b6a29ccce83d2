import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe, tracingChannel, unsubscribe } from 'node:diagnostics_channel';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { Client, Mutex, open, type Quorate, Session } from './index.ts';

let db: Quorate;
let client: Client;
beforeAll(async () => {
  db = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
  client = new Client({ endpoints: [`127.0.0.1:${db.clientPorts[0]}`] });
});
afterAll(async () => {
  client.close();
  await db.close();
});

/** Records a copy of each event that a tracing channel publishes in these phases. */
function record(channel: string, ...phases: string[]): object[] {
  const events: object[] = [];
  for (const phase of phases) {
    const listener = (event: unknown): void => void events.push({ phase, ...(event as object) });
    subscribe(`tracing:${channel}:${phase}`, listener);
    onTestFinished(() => void unsubscribe(`tracing:${channel}:${phase}`, listener));
  }
  return events;
}

test('each lock acquisition is one operation', async () => {
  const events = record('quorate:lock', 'asyncEnd');
  await using session = await Session.open(db);
  const mutex = new Mutex(session, 'lock');
  await client.withLock('lock', async () => {
    await mutex.tryLock();
    await db.tryWithLock('lock', () => {});
    await expect(mutex.lock({ timeoutMs: 1 })).rejects.toThrow('was not acquired');
  });
  await mutex.lock();
  const event = { phase: 'asyncEnd', name: 'lock' };
  expect(events).toEqual([
    { ...event, isAcquired: true },
    { ...event, isAcquired: false },
    { ...event, isAcquired: false },
    { ...event, isAcquired: false, error: expect.any(Error) },
    { ...event, isAcquired: true },
  ]);
});

test('a bound store covers the wait for a lock, but not the callback', async () => {
  const storage = new AsyncLocalStorage<unknown>();
  const { start } = tracingChannel('quorate:lock');
  start.bindStore(storage, () => 'waiting');
  const stores: unknown[] = [];
  const listener = (): void => void stores.push(storage.getStore());
  subscribe('tracing:quorate:call:start', listener);
  onTestFinished(() => {
    unsubscribe('tracing:quorate:call:start', listener);
    start.unbindStore(storage);
    storage.disable();
  });
  expect(await storage.run('caller', () => db.withLock('bound', () => storage.getStore()))).toBe('caller');
  expect([stores[0], stores.at(-1)]).toEqual(['waiting', 'caller']);
});
