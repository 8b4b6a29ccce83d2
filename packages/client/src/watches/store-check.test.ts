import { describe, expect, test } from 'vitest';
import { CompactedError, StoreReplacedError } from '../common/errors.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';

/** Creates a store at revision 5, and a watch that has seen that revision. */
async function watched() {
  const cluster = new MiniCluster();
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
