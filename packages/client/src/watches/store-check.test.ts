import { sleep } from '@quorate/base';
import type { StoreIdentity } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { CompactedError, StoreReplacedError } from '../common/errors.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';

/** Creates a store at revision 5, and a watch that has seen that revision. */
async function watched(storeIdentity?: StoreIdentity) {
  const cluster = new MiniCluster();
  cluster.watches.storeIdentity = storeIdentity;
  const client = cluster.client();
  const events: string[] = [];
  let error: unknown;
  const read = async (): Promise<void> => {
    for await (const update of client.watch('k/', { prefix: true })) {
      if (update.kind === 'events') events.push(...update.events.map(({ kv }) => `${kv.key}@${kv.modRevision}`));
    }
  };
  void read().catch((reason) => {
    error = reason;
  });
  await cluster.clock.run(10);
  for (const key of ['k/a', 'k/b', 'k/c', 'k/d']) cluster.put(key, 'old');
  await cluster.clock.run(10);
  events.length = 0;
  const reads = (): number => cluster.network.seen.filter(({ path }) => path.endsWith('/Range')).length;
  return { cluster, client, events, reads, error: () => error };
}

describe('detection of a replaced store', () => {
  test('a watch fails with StoreReplacedError when the cluster was wiped', async () => {
    const { cluster, error } = await watched();
    cluster.wipe();
    cluster.put('k/a', 'new');
    await cluster.clock.run(5_000);
    expect(error()).toBeInstanceOf(StoreReplacedError);
    expect(error()).toBeInstanceOf(CompactedError);
    expect(error()).toMatchObject({ message: expect.stringContaining('it is at revision 2, and was at 5') });
    expect(cluster.clock.timerCount).toBe(0);
  });

  test('a watch fails when it reaches a different cluster, even one at a higher revision', async () => {
    const { cluster, error } = await watched();
    cluster.watches.clusterId = 2n;
    for (let i = 0; i < 9; i += 1) cluster.put('other', '');
    cluster.watches.cut();
    await cluster.clock.run(5_000);
    expect(error()).toBeInstanceOf(StoreReplacedError);
  });

  test('a watch resumes on a lagging member after one linearizable read', async () => {
    const { cluster, events, reads, error } = await watched();
    for (const endpoint of ['a:1', 'b:1', 'c:1']) cluster.watches.stalled.set(endpoint, 3);
    cluster.watches.cut();
    await cluster.clock.run(60_000);
    expect([reads(), error()]).toEqual([1, undefined]);
    cluster.watches.stalled.clear();
    cluster.put('k/e', 'new');
    await cluster.clock.run(10);
    expect(events).toEqual(['k/e@6']);
  });

  test('a watch retries the linearizable read when it fails', async () => {
    const { cluster, error } = await watched();
    cluster.wipe();
    cluster.network.dropsRequest = (path) => path.endsWith('/Range');
    await cluster.clock.run(1_000);
    expect(error()).toBeUndefined();
    cluster.network.dropsRequest = () => false;
    await cluster.clock.run(10_000);
    expect(error()).toBeInstanceOf(StoreReplacedError);
  });
});

test('a live map reloads after the cluster was wiped, even if the revisions match', async () => {
  const { cluster, client } = await watched();
  const map = await client.text.follow('k/');
  cluster.wipe();
  for (const key of ['k/a', 'k/b']) cluster.put(key, 'new');
  await cluster.clock.run(60_000);
  expect([...map]).toEqual([
    ['k/a', 'new'],
    ['k/b', 'new'],
  ]);
  cluster.put('k/e', 'newer');
  await cluster.clock.run(10);
  expect(map.get('k/e')).toBe('newer');
  map.close();
});

describe('a cluster with the same ID and a revision that is not lower', () => {
  /** `incarnations` has the member IDs as its keys. */
  function identity(revision: number, incarnations: Record<number, number>, removedCount = 0): StoreIdentity {
    const members = Object.entries(incarnations).map(([id, one]) => ({
      memberId: BigInt(id),
      incarnation: BigInt(one),
    }));
    return { revision, members, removedCount };
  }
  const initial = identity(1, { 1: 10, 2: 20, 3: 30 });
  const allReplaced = identity(4, { 4: 40, 5: 50, 6: 60 }, 3);
  const wiped = identity(5, { 1: 11, 2: 21, 3: 31 });

  /** Reconnects a watch to a member with each later identity, and returns its outcome after one more write. */
  async function outcomeOf([first, ...later]: readonly (StoreIdentity | undefined)[]) {
    const { cluster, events, error } = await watched(first);
    for (const storeIdentity of later) {
      cluster.watches.storeIdentity = storeIdentity;
      cluster.watches.cut();
      await cluster.clock.run(5_000);
    }
    cluster.put('k/e', 'new');
    await cluster.clock.run(10);
    return { events, error: error() };
  }

  test.each([
    ['a wipe', [initial, wiped]],
    ['a wipe that only one member has published', [initial, identity(5, { 2: 21 })]],
    ['a wipe after all members were replaced', [initial, allReplaced, wiped]],
    ['a wipe after a member that sent no identity', [initial, undefined, wiped]],
    ['a wipe after a member that knew no incarnation', [identity(3, { 1: 10 }), identity(1, {}), wiped]],
  ])('a watch fails after %s', async (_, identities) => {
    expect(await outcomeOf(identities)).toEqual({ events: [], error: expect.any(StoreReplacedError) });
  });

  test.each([
    ['a failover or a restart', [initial, { ...initial, revision: 5 }]],
    ['the replacement of a member', [initial, identity(5, { 1: 10, 2: 20, 4: 40 }, 1)]],
    ['the replacement of all members', [initial, allReplaced]],
    ['a move to a member that has not applied the removals', [allReplaced, { ...initial, revision: 4 }]],
    ['a move to a member that knows no incarnation', [initial, identity(1, {}), initial]],
    ['a move between members that know only their own', [identity(1, { 1: 10 }), identity(1, { 2: 20 })]],
    ['an upgrade and a rollback', [undefined, initial, undefined, initial]],
  ])('a watch resumes after %s', async (_, identities) => {
    expect(await outcomeOf(identities)).toEqual({ events: ['k/e@6'], error: undefined });
  });

  test('a watch that starts after the wipe does not fail', async () => {
    const { cluster, client } = await watched(initial);
    cluster.watches.storeIdentity = wiped;
    cluster.watches.cut();
    const watcher = client.watch('k/a', { startRevision: 6 });
    await cluster.clock.run(5_000);
    expect(await watcher.created).toMatchObject({ revision: 5 });
  });

  test.each([
    ['resumes its watch', false],
    ['has replaced a stalled watch', true],
  ])('a live map that %s reloads keys whose revisions match', async (_, stalls) => {
    const { cluster, client } = await watched(initial);
    const map = await client.text.follow('k/');
    await cluster.clock.run(10);
    // The old streams stay open, and respond to nothing.
    if (stalls) for (const stream of cluster.watches.streams) stream.onRequest = () => {};
    cluster.rollBack(1);
    if (!stalls) cluster.watches.failSevered();
    cluster.watches.storeIdentity = wiped;
    for (const key of ['k/a', 'k/b', 'k/c', 'k/x', 'other']) cluster.put(key, 'new');
    await cluster.clock.run(120_000);
    expect(Object.fromEntries(map)).toEqual({ 'k/a': 'new', 'k/b': 'new', 'k/c': 'new', 'k/x': 'new' });
    map.close();
  });

  test.each([
    ['a wipe', wiped, true, 'new'],
    ['a wipe that left its stream open', wiped, false, 'new'],
    ['a failover', initial, true, 'old'],
  ])('sync waits for a lost watch after %s, although the revisions match', async (_, storeIdentity, closes, value) => {
    const cluster = new MiniCluster();
    cluster.watches.storeIdentity = initial;
    cluster.put('k/a', 'old');
    const map = await cluster.client().text.follow('k/');
    await cluster.clock.run(10);
    cluster.watches.delaysCreate = () => sleep(cluster.clock, 500);
    if (storeIdentity === wiped) {
      cluster.rollBack(1);
      if (closes) cluster.watches.failSevered();
      cluster.put('k/a', 'new');
    } else cluster.watches.cut();
    cluster.watches.storeIdentity = storeIdentity;
    await cluster.clock.run(10);
    const synced = map.sync().then(() => map.get('k/a'));
    await cluster.clock.run(5_000);
    expect(await synced).toBe(value);
    map.close();
  });
});
