/** Schedules, sessions and caches that processes of 0.9.0 and of this version share. */
import { promisify } from 'node:util';
import * as cache from '@quorate/recipes/cache';
import * as sessions from '@quorate/recipes/fastify-session';
import * as scheduler from '@quorate/recipes/scheduler';
import type * as quorate from 'quorate';
import { Client, open } from 'quorate';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { freePorts } from '../support/ports.ts';
import { releasedBuild } from '../support/released.ts';

const released = releasedBuild('514571d9');
const soon = { timeout: 30_000 };

describe.skipIf(released === undefined)('with processes of 0.9.0 (needs the git history)', () => {
  let db: quorate.Quorate;
  let oldClient: Client;
  let newClient: Client;

  beforeAll(async () => {
    const endpoints = (await freePorts(1)).map((port) => `http://127.0.0.1:${port}`);
    db = await open({ inMemory: true, listenClientUrls: endpoints });
    oldClient = new (await released!.load<typeof quorate>('quorate')).Client({ endpoints });
    newClient = new Client({ endpoints });
  });
  afterAll(async () => {
    oldClient.close();
    newClient.close();
    await db.close();
  });

  test('cache entries are shared in both directions', async () => {
    const { Cache } = await released!.load<typeof cache>('parts/cache');
    const oldCache = new Cache(oldClient, 'users', { ttl: 60 });
    const newCache = new cache.Cache(newClient, 'users', { ttl: 60 });
    await oldCache.get('ada', () => 'from old');
    await newCache.get('bob', () => 'from new', { ttl: 600 });
    expect([await newCache.get('ada'), await oldCache.get('bob')]).toEqual(['from old', 'from new']);
    await oldCache.delete('ada');
    await expect.poll(() => newCache.get('ada'), soon).toBeUndefined();
    oldCache.close();
    newCache.close();
  });

  test('sessions are shared, and old processes see a logout', async () => {
    const { SessionStore } = await released!.load<typeof sessions>('parts/fastify-session');
    const options = { userOf: ({ user }: { user: string }) => user };
    const oldStore = new SessionStore(oldClient, options);
    const newStore = new sessions.SessionStore(newClient, options);
    const read = (store: sessions.SessionStore, id: string) => promisify(store.get).call(store, id);
    const session = { cookie: { expires: null }, user: 'ada' };
    for (const id of ['a', 'b']) await promisify(oldStore.set).call(oldStore, id, session);
    expect(await read(newStore, 'a')).toEqual(session);
    await promisify(newStore.destroy).call(newStore, 'a');
    expect(await read(oldStore, 'a')).toBeNull();
    expect(await newStore.endSessionsOf('ada')).toBe(1);
    await promisify(oldStore.set).call(oldStore, 'b', session);
    expect(await read(oldStore, 'b')).toBeUndefined();
  });

  test('a schedule runs each time once during a rolling deploy', async () => {
    const { schedule } = await released!.load<typeof scheduler>('parts/scheduler');
    const options = { cron: '* * * * * *', missed: 'all' } as const;
    const runs: number[] = [];
    const run = ({ dueAt }: scheduler.Run): void => void runs.push(dueAt.getTime() / 1_000);
    const twoMoreRuns = (): Promise<void> => expect.poll(() => runs.length, soon).toBeGreaterThan(runs.length + 1);
    const oldSchedule = schedule(oldClient, 'tick', options, run);
    await twoMoreRuns();
    const newSchedule = scheduler.schedule(newClient, 'tick', options, run);
    await twoMoreRuns();
    await oldSchedule.close();
    await twoMoreRuns();
    await newSchedule.close();
    expect(runs).toEqual(runs.map((_, i) => runs[0]! + i));
  });
});
