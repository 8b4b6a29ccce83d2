import { MiniCluster } from '@quorate/client/testing';
import { expect, test } from 'vitest';
import { SessionRecords, type SessionStoreOptions } from './session-records.ts';

function setUp(options?: SessionStoreOptions) {
  const cluster = new MiniCluster();
  return { cluster, sessions: new SessionRecords(cluster.client(), options) };
}

const endingIn = (seconds: number) => ({ cookie: { expires: new Date(Date.now() + seconds * 1_000) } });

test('many sessions share a few leases that outlive them', async () => {
  const { cluster, sessions } = setUp();
  await Promise.all(Array.from({ length: 500 }, (_, i) => sessions.set(`${i}`, endingIn(3_600))));
  expect(await sessions.count()).toBe(500);
  expect(cluster.leases.size).toBeLessThan(15);
  expect(Math.min(...cluster.leases.values())).toBeGreaterThanOrEqual(3_600);
});

test('touch writes only after 5% of the TTL has passed or when the TTL changes', async () => {
  const { cluster, sessions } = setUp();
  await sessions.set('a', endingIn(1_000));
  const { revision } = cluster;
  await sessions.touch('a', endingIn(1_000));
  cluster.clock.skip(49_000);
  await sessions.touch('a', endingIn(1_000));
  expect(cluster.revision).toBe(revision);
  cluster.clock.skip(2_000);
  await sessions.touch('a', endingIn(1_000));
  await sessions.touch('a', endingIn(1_000));
  expect(cluster.revision).toBe(revision + 1);
  await sessions.touch('a', endingIn(10));
  expect(cluster.revision).toBe(revision + 2);
  expect(await sessions.get('a')).toBeDefined();
});

test('touch is not skipped after another replica has stored an earlier date', async () => {
  const { cluster, sessions } = setUp();
  await sessions.set('a', endingIn(1_000));
  await new SessionRecords(cluster.client()).set('a', endingIn(100));
  await sessions.get('a');
  await sessions.touch('a', endingIn(1_000));
  cluster.clock.skip(500_000);
  expect(await sessions.get('a')).toBeDefined();
});

test('a touch does not restore a destroyed session, and storing an expired one destroys it', async () => {
  const { cluster, sessions } = setUp();
  await sessions.set('a', endingIn(60));
  await sessions.delete('a');
  await sessions.touch('a', endingIn(60));
  await sessions.set('b', endingIn(60));
  await sessions.set('b', endingIn(-1));
  expect([cluster.state, await sessions.all()]).toEqual([{ 'session/a': 'null', 'session/b': 'null' }, new Map()]);
});

test.each([undefined, ({ user }: Login) => user])('a request in flight cannot undo a logout', async (userOf) => {
  const { cluster, sessions } = setUp(userOf && { userOf });
  const otherReplica = new SessionRecords(cluster.client(), userOf && { userOf });
  await sessions.set('a', loginOf('ada'));
  await otherReplica.delete('a');
  await sessions.set('a', loginOf('ada'));
  await sessions.touch('a', { ...loginOf('ada'), ...endingIn(10) });
  expect([await sessions.get('a'), await sessions.count()]).toEqual([undefined, 0]);
  const { lease } = (await cluster.client().kv.get('session/a')).kvs[0]!;
  expect(cluster.leases.get(lease)).toBe(86_400);
});

test('destroying an unknown session leaves no key and no lease', async () => {
  const { cluster, sessions } = setUp();
  await sessions.delete('a');
  expect([cluster.state, cluster.leases.size]).toEqual([{}, 0]);
});

test('uses the store ttl for a cookie without an expiry', async () => {
  const { cluster, sessions } = setUp({ ttl: 100 });
  await sessions.set('a', { cookie: { expires: null } });
  expect([...cluster.leases.values()]).toEqual([105]);
  expect(await sessions.all()).toEqual(new Map([['a', { cookie: { expires: null } }]]));
  expect(() => setUp({ ttl: 0 })).toThrow('ttl must be a number of seconds above 0, not 0');
  expect(() => setUp({ tll: 5 } as never)).toThrow(
    'a session store has no option "tll"; it has ttl, userOf, retry, timeoutMs',
  );
});

type Login = ReturnType<typeof endingIn> & { user?: string | number };
const userOf = ({ user }: Login) => user;
const loginOf = (user: string | number): Login => ({ ...endingIn(3_600), user });

test('endSessionsOf destroys the sessions of that user only', async () => {
  const { sessions } = setUp({ userOf });
  await Promise.all(Array.from({ length: 30 }, (_, i) => sessions.set(`ada-${i}`, loginOf('ada'))));
  await sessions.set('other', loginOf('ada/b'));
  await sessions.set('visitor', endingIn(3_600));
  await sessions.delete('ada-0');
  expect(await sessions.endSessionsOf('ada')).toBe(29);
  expect([...(await sessions.all()).keys()]).toEqual(['other', 'visitor']);
  expect(await sessions.endSessionsOf('ada')).toBe(0);
  await sessions.set('new', loginOf('ada'));
  expect(await sessions.get('new')).toBeDefined();
});

test('endSessionsOf returns no session in the response of a write', async () => {
  const { cluster, sessions } = setUp({ userOf });
  await sessions.set('a', loginOf('ada'));
  const { serveUnary } = cluster.network;
  const responses: Buffer[] = [];
  cluster.network.serveUnary = (endpoint, path, request) => {
    const response = serveUnary(endpoint, path, request);
    if (path.endsWith('/Txn')) responses.push(response as Buffer);
    return response;
  };
  expect(await sessions.endSessionsOf('ada')).toBe(1);
  expect(responses.map((response) => response.includes('ada'))).toEqual([false]);
});

test('a request in flight cannot undo endSessionsOf', async () => {
  const { sessions } = setUp({ userOf });
  await sessions.set('a', loginOf(7));
  await sessions.endSessionsOf('7');
  await sessions.set('a', loginOf(7));
  await sessions.touch('a', loginOf(7));
  expect(await sessions.get('a')).toBeUndefined();
});

test('indexes a session stored without userOf on its next use', async () => {
  const { cluster, sessions } = setUp();
  await sessions.set('a', loginOf('ada'));
  const later = new SessionRecords(cluster.client(), { userOf });
  expect(await later.get('a')).toMatchObject({ user: 'ada' });
  await later.touch('a', loginOf('ada'));
  const [session, mark] = await Promise.all(
    ['session/a', 'session-user/ada/a'].map(async (key) => (await cluster.client().kv.get(key)).kvs[0]),
  );
  expect(session!.lease).toBe(mark!.lease);
  expect(await later.endSessionsOf('ada')).toBe(1);
  expect(await sessions.get('a')).toBeUndefined();
});

test('rejects invalid user ids', async () => {
  const { sessions } = setUp({ userOf });
  await expect(sessions.set('a', { ...endingIn(60), user: { id: 1 } } as never)).rejects.toThrow('a user must be text');
  await expect(sessions.endSessionsOf(undefined as never)).rejects.toThrow('a user must be text or a number');
  await expect(setUp().sessions.endSessionsOf('ada')).rejects.toThrow('needs the option userOf');
});

test('retries a failed write with retry: always', async () => {
  const { cluster, sessions } = setUp({ userOf, retry: 'always', timeoutMs: 10_000 });
  let failures = 0;
  cluster.fault = () => (failures++ % 2 === 0 ? 'before' : 'none');
  const login = Promise.all([sessions.set('a', loginOf('ada')), sessions.set('b', endingIn(60))]);
  await cluster.clock.settle(login);
  expect((await sessions.all()).size).toBe(2);
});

/** A session whose date passed while an earlier release kept renewing its lease. */
async function setUpStaleDate() {
  const { cluster, sessions } = setUp();
  const stale = { cookie: { expires: endingIn(-5).cookie.expires.toISOString(), originalMaxAge: 60_000 } };
  await cluster.client().json.put('session/a', stale, { ttl: 60 });
  const leaseOf = async () => (await cluster.client().kv.get('session/a')).kvs[0]?.lease;
  return { cluster, sessions, stale, leaseOf, lease: (await leaseOf())! };
}

/** Like `req.session` of Express. */
const ofRequest = <Session extends object>(session: Session) => ({ ...session, resetMaxAge() {} });

test('saving a session with its stored date keeps its lease, even if the date has passed', async () => {
  const { sessions, stale, leaseOf, lease } = await setUpStaleDate();
  const edited = { ...stale, cart: 1 };
  await sessions.set('a', edited);
  expect([await sessions.get('a'), await leaseOf()]).toEqual([edited, lease]);
});

test('a slow request saves a session that a later request has renewed', async () => {
  const { sessions, stale, leaseOf } = await setUpStaleDate();
  await sessions.touch('a', endingIn(60));
  const lease = await leaseOf();
  await sessions.touch('a', ofRequest(stale));
  await sessions.set('a', ofRequest({ ...stale, cart: 1 }));
  expect([await sessions.get('a'), await leaseOf()]).toEqual([{ ...stale, cart: 1 }, lease]);
});

test('a late save does not revive an expired session', async () => {
  const { cluster, sessions, stale, lease } = await setUpStaleDate();
  cluster.endLease(lease);
  await sessions.set('a', ofRequest(stale));
  expect(cluster.state).toEqual({});
});

test('assigning a past date to a stored session destroys it', async () => {
  const { cluster, sessions, stale } = await setUpStaleDate();
  await sessions.set('a', { cookie: { ...stale.cookie, expires: new Date(0) } });
  expect(cluster.state).toEqual({ 'session/a': 'null' });
});

test('touch keeps the fields that are stored, also by a write between its read and its own write', async () => {
  const { cluster, sessions } = setUp();
  await sessions.set('a', loginOf('ada'));
  await sessions.touch('a', { ...loginOf('unsaved'), ...endingIn(60) });
  expect(await sessions.get('a')).toMatchObject({ user: 'ada' });
  cluster.onGrant = () => cluster.put('session/a', '{"cookie":{},"user":"ben"}');
  await sessions.touch('a', endingIn(600));
  expect(await sessions.get('a')).toEqual({ cookie: {}, user: 'ben' });
});

test('limits the lease of a cookie that lasts for centuries to what etcd grants', async () => {
  const { cluster, sessions } = setUp();
  await sessions.set('a', endingIn(1e11));
  expect([...cluster.leases.values()]).toEqual([8e9]);
});
