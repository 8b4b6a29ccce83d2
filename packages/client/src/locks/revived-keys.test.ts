import { KeyValue } from '@quorate/proto';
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

/** Acquires and releases a lock, and returns its token. */
async function lockOnce(session: Session, name: string): Promise<number> {
  await using mutex = new Mutex(session, name);
  await mutex.lock();
  return mutex.token!;
}

// After three checks, the session has forgotten the release itself.
test.for([0, 3.5 * ttlMs])('frees a key that a recovery brings back %i ms after its release', async (ageMs) => {
  const { cluster, clock, session } = await setup();
  const held = new Mutex(session, 'held');
  await held.lock();
  const election = new Election(session, 'election');
  await election.campaign('leader');
  const token = await lockOnce(session, 'lock');
  await election.resign();
  await clock.run(ageMs);

  cluster.recover(token);
  expect(Object.keys(cluster.state)).toHaveLength(3);
  await clock.run(ttlMs + 100);

  expect(Object.keys(cluster.state)).toEqual([`app/${held.key}`]);
  expect(held.isHeld).toBe(true);
});

test.for([0, 3.5 * ttlMs])('does not reuse a token that a recovery brings back after %i ms', async (ageMs) => {
  const { cluster, clock, session } = await setup();
  const election = new Election(session, 'election');
  await election.campaign('leader');
  const first = await lockOnce(session, 'lock');
  const last = await lockOnce(session, 'lock');
  await election.resign();
  await clock.run(ageMs);

  cluster.recover(first);
  await election.campaign('leader');

  expect(election.position!.revision).toBeGreaterThan(last);
  expect(await lockOnce(session, 'lock')).toBeGreaterThan(last);
});

test('deletes a revived key at the next check if the first delete fails', async () => {
  const { cluster, clock, session } = await setup();
  const token = await lockOnce(session, 'lock');
  await clock.run(3.5 * ttlMs);
  cluster.recover(token);
  let isListed = false;
  cluster.beforeCall = (path) => {
    isListed = path.endsWith('LeaseTimeToLive');
  };
  cluster.fault = (isWrite) => (isWrite && !isListed ? 'before' : 'none');
  await clock.run(2 * ttlMs);
  expect(Object.keys(cluster.state)).toHaveLength(1);

  cluster.fault = () => 'none';
  await clock.run(2 * ttlMs);
  expect(cluster.state).toEqual({});
});

test("keeps the keys of the lease's other users, also under a name that it has released", async () => {
  const { cluster, clock, session } = await setup();
  await lockOnce(session, 'lock');
  // Another process, or the Lock service.
  const key = `lock/${session.lease.toString(16)}`;
  const { header } = await session.space.kv.put(key, '', { lease: session.lease });
  await lockOnce(session, 'later');
  await clock.run(3.5 * ttlMs);
  cluster.recover(cluster.revision);
  await clock.run(3 * ttlMs);

  expect(Object.keys(cluster.state)).toEqual([`app/${key}`]);
  expect(await lockOnce(session, 'lock')).toBe(header.revision);
});

test('adds no request to a lock and an unlock, and lists the keys once per TTL', async () => {
  const { cluster, clock, session } = await setup();
  const calls: string[] = [];
  cluster.beforeCall = (path) => void calls.push(path.split('/').at(-1)!);
  await clock.run(2 * ttlMs);
  for (let i = 0; i < 2; i++) await lockOnce(session, 'lock');
  await clock.run(1.5 * ttlMs);
  expect(calls).toEqual(['Txn', 'Txn', 'Txn', 'Txn', 'LeaseTimeToLive']);
});

test('makes room for new releases within a TTL, however many names it has released', async () => {
  const { clock, session } = await setup();
  const { revivedKeys } = session;
  for (let i = 0; i < 70_000; i++) {
    revivedKeys.recordRelease(Buffer.from(`name${i}`), 1);
    if (i % 1_000 === 0) await clock.run(1);
  }
  revivedKeys.recordRelease(Buffer.from('last'), 2);

  const has = (key: string, createRevision: number): boolean =>
    revivedKeys.has(KeyValue.create({ key: Buffer.from(key), createRevision }));
  expect([has('name0', 1), has('name0', 2), has('last', 2)]).toEqual([true, false, true]);
});
