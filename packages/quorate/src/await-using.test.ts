import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { Mutex, mockWatcher, open, type Quorate, Session } from './index.ts';

let db: Quorate;
beforeAll(async () => {
  db = await open({ inMemory: true });
});
afterAll(() => db.close());

test('revokes the lease of a session', async () => {
  {
    await using session = await Session.open(db);
    expect((await db.rpc.lease.leaseLeases({})).leases).toEqual([{ id: session.lease }]);
  }
  expect((await db.rpc.lease.leaseLeases({})).leases).toEqual([]);
});

test('unlocks a mutex when the block throws', async () => {
  await using session = await Session.open(db);
  const failure = new Error('failed');
  const work = async (): Promise<void> => {
    await using mutex = new Mutex(session, 'lock');
    await mutex.lock();
    throw failure;
  };
  await expect(work()).rejects.toBe(failure);
  expect((await db.kv.get('lock/', { prefix: true })).kvs).toEqual([]);
});

test('accepts a mutex that was never acquired, already unlocked, or lost with its session', async () => {
  await using holder = await Session.open(db);
  await using held = new Mutex(holder, 'held');
  await held.lock();
  {
    await using session = await Session.open(db);
    await using busy = new Mutex(session, 'held');
    await using unlocked = new Mutex(session, 'unlocked');
    await using lost = new Mutex(session, 'lost');
    expect(await busy.tryLock()).toBe(false);
    await unlocked.lock();
    await unlocked.unlock();
    await lost.lock();
    await session.close();
  }
  expect((await db.kv.txn({ compare: [held.isOwner()] })).succeeded).toBe(true);
});

test('cancels watches and closes followed maps', async () => {
  const [watcher, values, map] = [db.watch('a'), db.namespace('n/').text.watch('a'), await db.text.follow('a')];
  {
    await using _watcher = watcher;
    await using _values = values;
    await using _map = map;
    await Promise.all([watcher.created, values.created]);
  }
  const done = { done: true, value: undefined };
  expect([await watcher.next(), await values.next(), map.done.aborted]).toEqual([done, done, true]);
});

test('cancels a hand-written watcher', async () => {
  const cancel = vi.fn();
  {
    await using _watcher = mockWatcher({
      created: new Promise(() => {}),
      next: async () => ({ done: true, value: undefined }),
      return: async () => ({ done: true, value: undefined }),
      [Symbol.asyncIterator]() {
        return this;
      },
      requestProgress() {},
      cancel,
    });
    expect(cancel).not.toHaveBeenCalled();
  }
  expect(cancel).toHaveBeenCalledOnce();
});
