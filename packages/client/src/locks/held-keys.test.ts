import { once } from 'node:events';
import { sleep } from '@quorate/base';
import { expect, test, vi } from 'vitest';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { Election } from './election.ts';
import { Mutex } from './mutex.ts';
import { Session } from './session.ts';
import { withLock } from './with-lock.ts';

const ttlMs = 6_000;

async function setup() {
  const cluster = new MiniCluster();
  const session = await Session.open(cluster.client({ endpoints: ['a:1'] }).namespace('app/'), { ttl: ttlMs / 1_000 });
  return { cluster, clock: cluster.clock, session };
}

/** Continues from `revision`. The clients reach the recovered cluster over new connections. */
function recover(cluster: MiniCluster, revision: number): void {
  cluster.recover(revision);
  const { behavior } = cluster.network;
  behavior.set('a:1', 'refused');
  cluster.clock.after(ttlMs / 3 + 10, () => behavior.set('a:1', 'serves'));
}

/** Each acquires a position, and returns a function that tells whether it is held. */
const holders = {
  async mutex(session: Session) {
    const mutex = new Mutex(session, 'name');
    await mutex.lock();
    return () => mutex.isHeld;
  },
  async election(session: Session) {
    const election = new Election(session, 'name');
    await election.campaign('leader');
    return () => election.isLeader;
  },
  async resumed(session: Session) {
    const key = Buffer.from(`name/${session.lease.toString(16)}`);
    const { header } = await session.space.kv.put(key, 'leader', { lease: session.lease });
    const election = Election.resume(session, 'name', { key, revision: header.revision });
    return () => election.isLeader;
  },
};

test.for(Object.entries(holders))('loses the session if a recovery loses its held key: %s', async ([, hold]) => {
  const { cluster, clock, session } = await setup();
  const { revision } = cluster;
  const isHeld = await hold(session);
  await clock.run(ttlMs);
  expect(isHeld()).toBe(true);

  recover(cluster, revision);
  await clock.run(ttlMs / 2);

  expect(isHeld()).toBe(false);
  expect(session.done.reason).toMatchObject({ name: 'LeaseLostError', kind: 'gone', lease: session.lease });
});

test('keeps the session if a recovery keeps the held key, and loses only a released one', async () => {
  const { cluster, clock, session } = await setup();
  const isHeld = await holders.mutex(session);
  const { revision } = cluster;
  const released = new Mutex(session, 'released');
  await released.lock();
  await released.unlock();

  recover(cluster, revision);
  await clock.run(2 * ttlMs);

  expect(isHeld()).toBe(true);
});

test('keeps the session and its other locks if a client deletes an old key', async () => {
  const { cluster, clock, session } = await setup();
  const broken = new Mutex(session, 'broken');
  await broken.lock();
  const isHeld = await holders.mutex(session);
  cluster.compact();
  await clock.run(ttlMs);

  await session.space.kv.delete(broken.key);
  await clock.run(ttlMs);
  cluster.compact();
  await clock.run(ttlMs);

  expect(isHeld()).toBe(true);
});

test.for(Object.entries(holders))('keeps the session if a compaction follows a deletion: %s', async ([, hold]) => {
  const { cluster, clock, session } = await setup();
  const other = new Mutex(session, 'other');
  await other.lock();
  await hold(session);

  await session.space.kv.delete('name/', { prefix: true });
  cluster.compact();
  await clock.run(2 * ttlMs);

  expect(other.isHeld).toBe(true);
});

test.for(['a higher revision', 'a replaced store'])('notices a recovery without a dial by %s', async (sign) => {
  const { cluster, clock, session } = await setup();
  const { kv } = session.space;
  const { revision } = cluster;
  await holders.mutex(session);

  cluster.recover(revision);
  if (sign === 'a replaced store') vi.spyOn(kv.storeReplacement, 'atMs', 'get').mockReturnValue(5);
  const txn = kv.txn.bind(kv);
  vi.spyOn(kv, 'txn').mockImplementation(async (...args) => {
    const response = await txn(...args);
    if (sign === 'a higher revision') Object.assign(response.responses[0]!.responseRange!.header!, { revision: 1e9 });
    return response;
  });
  await clock.run(ttlMs / 3 + 100);

  expect(session.done.reason).toMatchObject({ name: 'LeaseLostError' });
});

test.for([0, 5])('notices a restore without a bump, after %i new writes', async (writeCount) => {
  const { cluster, clock, session } = await setup();
  const { revision } = cluster;
  await holders.mutex(session);

  cluster.rollBack(revision);
  for (let i = 0; i < writeCount; i++) cluster.put('data', 'new');
  await clock.run(ttlMs / 3 + 100);

  expect(session.done.reason).toMatchObject({ name: 'LeaseLostError' });
});

test('keeps a session that resumes the leadership of another lease', async () => {
  const { clock, session } = await setup();
  const previous = new Election(await Session.open(session.space), 'name');
  await previous.campaign('leader');

  const election = Election.resume(session, 'name', previous.position!);
  await election.proclaim('resumed');
  await clock.run(2 * ttlMs);

  expect(election.isLeader).toBe(true);
});

test('deposes a leader that campaigns again after a recovery has lost its key', async () => {
  const { cluster, clock, session } = await setup();
  const successor = new Election(await Session.open(cluster.client().namespace('app/')), 'name');
  const { revision } = cluster;
  const election = new Election(session, 'name');
  await election.campaign('first');
  cluster.rollBack(revision);
  cluster.put('data', 'new');
  await successor.campaign('second');

  const campaign = election.campaign('again').catch((error: unknown) => error);
  await clock.run(100);
  expect([election.isLeader, successor.isLeader]).toEqual([false, true]);
  await clock.run(ttlMs / 3);

  expect(session.done.reason).toMatchObject({ name: 'LeaseLostError' });
  expect(await campaign).toBe(session.done.reason);
});

test('loses the session of a leader whose proclamation fails after a recovery', async () => {
  const { cluster, clock, session } = await setup();
  const { revision } = cluster;
  const election = new Election(session, 'name');
  await election.campaign('first');
  cluster.rollBack(revision);

  await expect(election.proclaim('heartbeat')).rejects.toMatchObject({ code: 'electionNotLeader' });
  await clock.run(ttlMs / 3 + 100);

  expect(session.done.reason).toMatchObject({ name: 'LeaseLostError' });
});

test('keeps the session of a leader whose proclamation fails after a deletion', async () => {
  const { clock, session } = await setup();
  const election = new Election(session, 'name');
  await election.campaign('first');
  await session.space.kv.delete(election.position!.key);

  await expect(election.proclaim('heartbeat')).rejects.toMatchObject({ code: 'electionNotLeader' });
  await clock.run(2 * ttlMs);

  expect(session.done.aborted).toBe(false);
});

test('keeps a session that resumes a position that was stored as text', async () => {
  const { clock, session } = await setup();
  const previous = new Election(await Session.open(session.space), 'name');
  await previous.campaign('leader');
  const { key, revision } = previous.position!;

  const election = Election.resume(session, 'name', { key: String(key), revision: String(revision) } as never);
  await clock.run(2 * ttlMs);

  expect(election.isLeader).toBe(true);
  expect(election.position).toEqual(previous.position);
});

/** Each waits for the lock, and resolves with the signal that reports its loss. */
const waiters: Readonly<Record<string, (session: Session) => Promise<AbortSignal>>> = {
  mutex: (session) => new Mutex(session, 'name').lock().then(() => session.done),
  election: (session) => new Election(session, 'name').campaign('leader').then(() => session.done),
  withLock: ({ space }) =>
    new Promise((resolve) => {
      const hold = ({ signal }: { signal: AbortSignal }): Promise<unknown> => {
        resolve(signal);
        return once(signal, 'abort');
      };
      withLock(space, 'name', hold, { ttl: ttlMs / 1_000 }).catch(() => undefined);
    }),
};

test.for(Object.entries(waiters))('stops a holder whose predecessor a recovery brings back: %s', async ([, wait]) => {
  const { cluster, clock, session } = await setup();
  // Like an etcd client, the predecessor does not delete its key again.
  const { space, lease } = await Session.open(session.space);
  const key = `name/${lease.toString(16)}`;
  await space.kv.put(key, '', { lease });
  const waiting = wait(session);
  await clock.run(100);
  const { revision } = cluster;
  await space.kv.delete(key);
  const [lost] = await Promise.all([waiting, clock.run(ttlMs)]);
  expect(lost.aborted).toBe(false);

  cluster.recover(revision);
  await clock.run(ttlMs / 3 + 100);

  expect(lost.reason).toMatchObject({ name: 'LeaseLostError', kind: 'gone' });
});

test('keeps a withLock call whose revision the keys of nested locks share', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const hold = async ({ token }: { token: number }): Promise<number> => {
    await sleep(cluster.clock, 2 * ttlMs);
    return token;
  };

  // The keys of the nested locks sort before any lease ID.
  const calls = ['name', 'name/#1', 'name/#2'].map((name) => withLock(client, name, hold, { ttl: ttlMs / 1_000 }));
  const [tokens] = await Promise.all([Promise.all(calls), cluster.clock.run(3 * ttlMs)]);

  expect(new Set(tokens).size).toBe(1);
});
