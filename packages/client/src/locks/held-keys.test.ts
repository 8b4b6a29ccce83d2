import { expect, test } from 'vitest';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { Election } from './election.ts';
import { Mutex } from './mutex.ts';
import { Session } from './session.ts';

const ttlMs = 6_000;

async function setup() {
  const cluster = new MiniCluster();
  const session = await Session.open(cluster.client().namespace('app/'), { ttl: ttlMs / 1_000 });
  return { cluster, clock: cluster.clock, session };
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

  cluster.recover(revision);
  await clock.run(ttlMs / 3 + 100);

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

  cluster.recover(revision);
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
