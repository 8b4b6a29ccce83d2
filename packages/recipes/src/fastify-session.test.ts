import { promisify } from 'node:util';
import { MiniCluster } from '@quorate/client/testing';
import { describe, expect, test } from 'vitest';
import { SessionStore, type SessionStoreOptions } from './fastify-session.ts';

function setUp(userOf: NonNullable<SessionStoreOptions['userOf']> = ({ user }) => user) {
  const cluster = new MiniCluster();
  const store = new SessionStore(cluster.client(), { userOf });
  return {
    store,
    get: promisify(store.get.bind(store)),
    set: promisify(store.set.bind(store)),
    compareAndSet: promisify(store.compareAndSet.bind(store)),
    destroy: promisify(store.destroy.bind(store)),
  };
}

const sessionOf = (generation: string, fields: object = {}) => ({
  cookie: {},
  __fastifySessionMetadata: { generation },
  ...fields,
});
const missing = { code: 'ENOENT' };

describe('compareAndSet', () => {
  test('replaces a session without a generation by its id', async () => {
    const { get, set, compareAndSet } = setUp();
    await set('id', { cookie: {} });
    await expect(compareAndSet('id', 'other', sessionOf('other'))).rejects.toMatchObject(missing);
    await compareAndSet('id', 'id', sessionOf('id', { 7: 'seven' }));
    expect(await get('id')).toEqual(sessionOf('id', { 7: 'seven' }));
  });

  test('accepts any number of concurrent writes of one generation', async () => {
    const { get, set, compareAndSet } = setUp();
    await set('id', sessionOf('a'));
    await Promise.all(Array.from({ length: 50 }, (_, n) => compareAndSet('id', 'a', sessionOf('a', { 0: n }))));
    expect(await get('id')).toEqual(sessionOf('a', { 0: expect.any(Number) }));
  });

  test.each(['a', 'ab', 'b'])('does not overwrite a concurrent regeneration as %s', async (generation) => {
    const { get, set, compareAndSet } = setUp();
    await set('id', sessionOf('aa'));
    await compareAndSet('id', 'aa', sessionOf('aa'));
    const writes = [generation, 'aa'].map((next) => compareAndSet('id', 'aa', sessionOf(next)));
    expect(await Promise.allSettled(writes)).toMatchObject([{ status: 'fulfilled' }, { reason: missing }]);
    expect(await get('id')).toEqual(sessionOf(generation));
  });

  test('does not restore a session that was destroyed, ended or expired', async () => {
    const { store, get, set, compareAndSet, destroy } = setUp();
    const ids = ['destroyed', 'ended', 'expired'];
    for (const id of ids) await set(id, sessionOf('a'));
    await destroy('destroyed');
    await compareAndSet('ended', 'a', sessionOf('a', { user: 'ada' }));
    expect(await store.endSessionsOf('ada')).toBe(1);
    await compareAndSet('expired', 'a', sessionOf('a', { cookie: { expires: new Date(1) } }));
    for (const id of ids) {
      await expect(compareAndSet(id, 'a', sessionOf('a'))).rejects.toMatchObject(missing);
      expect(await get(id)).toBeUndefined();
    }
  });
});

describe('endSessionsOf after a regeneration that keeps the id', () => {
  test.each([
    ['bob', 0],
    [undefined, 1],
    ['ada', 1],
  ])("ends ada's session unless it has another user, with the user %s", async (user, count) => {
    const { store, get, set, compareAndSet } = setUp();
    await set('id', sessionOf('a', { user: 'ada' }));
    await compareAndSet('id', 'a', sessionOf('b', { user }));
    expect(await store.endSessionsOf('ada')).toBe(count);
    await expect(compareAndSet('id', 'a', sessionOf('a', { user: 'ada' }))).rejects.toMatchObject(missing);
    expect(await get('id')).toEqual(count === 0 ? sessionOf('b', { user }) : undefined);
    expect(await store.endSessionsOf('bob')).toBe(Number(user === 'bob'));
  });

  test('spares the next user after a logout that only removed the first one from the session', async () => {
    const { store, set, compareAndSet } = setUp();
    await set('id', sessionOf('a', { user: 'ada' }));
    await compareAndSet('id', 'a', sessionOf('a'));
    await compareAndSet('id', 'a', sessionOf('b'));
    await compareAndSet('id', 'b', sessionOf('b', { user: 'bob' }));
    expect([await store.endSessionsOf('ada'), await store.endSessionsOf('bob')]).toEqual([0, 1]);
  });

  test('ends an anonymous session even if userOf turns its missing user into text', async () => {
    const { store, set, compareAndSet } = setUp(({ user }) => String(user));
    await set('id', sessionOf('a', { user: 'ada' }));
    await compareAndSet('id', 'a', sessionOf('b'));
    expect(await store.endSessionsOf('ada')).toBe(1);
  });

  test('supports a userOf that calls a method of the session', async () => {
    const { store, set, compareAndSet } = setUp((session) => session.get('user'));
    const methods = {
      get(name: string): unknown {
        return Reflect.get(this, name);
      },
    };
    await set('id', Object.setPrototypeOf(sessionOf('a', { user: 'ada' }), methods));
    await compareAndSet('id', 'a', Object.setPrototypeOf(sessionOf('b', { user: 'bob' }), methods));
    expect([await store.endSessionsOf('ada'), await store.endSessionsOf('bob')]).toEqual([0, 1]);
  });

  test('still ends the session if userOf cannot read its stored form', async () => {
    const { store, set, compareAndSet } = setUp(({ user }) => user.getTime());
    await set('id', sessionOf('a', { user: new Date(1) }));
    await compareAndSet('id', 'a', sessionOf('b', { user: new Date(2) }));
    expect(await store.endSessionsOf(1)).toBe(1);
  });
});

test('endSessionsOf ends a session that changed its user without a regeneration, as in an impersonation', async () => {
  const { store, set, compareAndSet } = setUp();
  await set('id', sessionOf('a', { user: 'ada' }));
  await compareAndSet('id', 'a', sessionOf('a', { user: 'bob' }));
  expect(await store.endSessionsOf('ada')).toBe(1);
});
