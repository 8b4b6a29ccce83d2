import { WatchRequest } from '@quorate/proto';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { WatchEvent } from '../calls/api.ts';
import { op } from '../kv/txn.ts';
import type { FakeStream } from '../testing/fake-network.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { RangeFollower } from './range-follower.ts';

test('the followers of a client share one progress request per interval', async () => {
  const cluster = new MiniCluster();
  const { clock, network } = cluster;
  const { serveStream } = network;
  const onRequest = vi.fn();
  network.serveStream = (stream) => {
    serveStream(stream);
    stream.onRequest = onRequest.mockImplementation(stream.onRequest);
  };
  const client = cluster.client();
  const stop = new AbortController();
  const options = { signal: stop.signal, onProblem: () => {}, readTimeoutMs: 1_000, progressIntervalMs: 1_000 };
  for (let i = 0; i < 20; i++) {
    const prefix = Buffer.from(`${i}/`);
    const consumer = { load: async () => (await client.kv.get(prefix)).header, apply: () => {} };
    void new RangeFollower(client, consumer, { ...options, prefix }).follow();
    await clock.run(10);
  }
  // The stream's own first request is not theirs.
  await clock.run(1_000);
  onRequest.mockClear();

  await clock.run(5_000);

  expect([onRequest.mock.calls.length, cluster.watches.watchCount]).toEqual([5, 20]);
  stop.abort();
  await clock.run(0);
  expect(clock.timerCount).toBe(0);
});

describe('on an idle etcd, which ignores progress requests while a watch starts after its revision', () => {
  async function setUp() {
    const cluster = new MiniCluster();
    const { serveStream } = cluster.network;
    cluster.network.serveStream = (stream) => {
      serveStream(stream);
      const { onRequest } = stream;
      stream.onRequest = (bytes) => {
        const isFuture = (cluster.watches.creates.at(-1)?.request.startRevision ?? 0) > cluster.revision;
        if (!isFuture || WatchRequest.decode(bytes).progressRequest === undefined) onRequest(bytes);
      };
    };
    cluster.put('a', 'loaded');
    const client = cluster.client();
    const seen: string[] = [];
    const consumer = {
      load: async () => {
        seen.push('load');
        return (await client.kv.get('a')).header;
      },
      apply: (events: readonly WatchEvent[]) => void seen.push(events.map(({ kv }) => kv.value).join()),
    };
    const stop = new AbortController();
    onTestFinished(() => stop.abort());
    const options = { signal: stop.signal, onProblem: () => {}, readTimeoutMs: 1_000, progressIntervalMs: 1_000 };
    void new RangeFollower(client, consumer, { ...options, prefix: Buffer.from('a') }).follow();
    await cluster.clock.run(10);
    return { cluster, seen };
  }

  test('a follower replaces its watch only once, and repeats no event', async () => {
    const { cluster, seen } = await setUp();
    await cluster.clock.run(20_000);
    cluster.put('a', 'new');
    await cluster.clock.run(10);
    expect([cluster.watches.creates.length, seen]).toEqual([2, ['load', 'new']]);
  });

  test('a follower does not reload if only revisions that it has seen are compacted', async () => {
    const { cluster, seen } = await setUp();
    cluster.compact();
    await cluster.clock.run(5_000);
    cluster.put('a', 'new');
    await cluster.clock.run(10);
    expect(seen).toEqual(['load', 'new']);
  });
});

describe.each(['sendsEarlyProgress', 'ignoresProgress'] as const)('on a server that %s', (behavior) => {
  async function setUp() {
    const cluster = new MiniCluster();
    const { clock, watches } = cluster;
    watches[behavior] = true;
    cluster.put('a/old', '1');
    const changes: string[] = [];
    const client = cluster.client();
    onTestFinished(() => client.close());
    const opening = client.text.follow('a/', { onChange: ({ key, value }) => changes.push(`${key}=${value}`) });
    await clock.run(10);
    const map = await opening;
    const onReload = vi.fn();
    map.onReload(onReload);
    /** Returns true if a call of `sync` resolves within 2 s. */
    const syncs = async (): Promise<boolean> => {
      const onSynced = vi.fn();
      map.sync().then(onSynced, () => {});
      await clock.run(2_000);
      return onSynced.mock.calls.length > 0;
    };
    return { cluster, clock, watches, map, changes, onReload, syncs };
  }

  test('sync resolves on an idle range without a reload', async () => {
    const { cluster, onReload, syncs } = await setUp();
    cluster.put('other', '1');
    expect(await syncs()).toBe(true);
    expect(onReload).not.toHaveBeenCalled();
  });

  test('sync resolves on an idle range whose revision was compacted', async () => {
    const { cluster, map, syncs } = await setUp();
    cluster.put('other', '1');
    cluster.put('other', '2');
    cluster.compactRevision = cluster.revision;
    expect(await syncs()).toBe(true);
    expect([...map]).toEqual([['a/old', '1']]);
  });

  test.each([
    ['a/new=2', [op.put('a/new', '2')]],
    ['a/old=2', [op.put('a/old', '2')]],
    ['a/old=undefined', [op.delete('a/old')]],
    ['a/old=undefined,a/new=2', [op.delete('a/old'), op.put('a/new', '2')]],
  ])('sync waits for the delayed change %s, which survives a reconnect', async (expected, ops) => {
    const { cluster, watches, changes, syncs } = await setUp();
    watches.holdsEvents = true;
    cluster.apply(ops);
    cluster.put('other', '1');
    const reads = vi.fn();
    cluster.beforeCall = reads;
    expect(await syncs()).toBe(false);
    expect(reads).toHaveBeenCalledTimes(3);

    watches.holdsEvents = false;
    watches.cut();
    await cluster.clock.run(1_000);

    expect([await syncs(), changes.join()]).toEqual([true, expected]);
  });

  test('a key that came and went before sync is reported, but does not reappear in the map', async () => {
    const { cluster, clock, watches, map, changes, syncs } = await setUp();
    const [{ endpoint }] = watches.streams as [FakeStream];
    watches.holdsEvents = true;
    cluster.put('a/brief', '2');
    cluster.apply([op.delete('a/brief')]);
    expect(await syncs()).toBe(true);

    watches.holdsEvents = false;
    for (const revision of [cluster.revision - 1, cluster.revision]) {
      watches.stalled.set(endpoint, revision);
      watches.deliver();
      await clock.run(1);
      expect(map.has('a/brief')).toBe(false);
    }
    expect(changes).toEqual(['a/brief=2', 'a/brief=undefined']);
  });
});

test('sync makes one read on a server that responds to progress requests', async () => {
  const cluster = new MiniCluster();
  const opening = cluster.client().text.follow('a/');
  await cluster.clock.run(5_000);
  const map = await opening;
  onTestFinished(() => map.close());
  cluster.put('other', '1');
  const reads = vi.fn();
  cluster.beforeCall = reads;
  expect(await cluster.clock.outcome(map.sync())).toMatchObject({ status: 'fulfilled' });
  expect(reads).toHaveBeenCalledTimes(1);
});

test('a follower that does not sync keeps its watch and misses nothing if progress overtakes events', async () => {
  const cluster = new MiniCluster();
  const { clock, watches } = cluster;
  watches.sendsEarlyProgress = true;
  const client = cluster.client();
  onTestFinished(() => client.close());
  const apply = vi.fn();
  const consumer = { load: async () => (await client.kv.get('a')).header, apply };
  const { signal } = new AbortController();
  const options = { signal, onProblem: () => {}, readTimeoutMs: 1_000, progressIntervalMs: 1_000 };
  void new RangeFollower(client, consumer, { ...options, prefix: Buffer.from('a') }).follow();
  await clock.run(10);
  watches.holdsEvents = true;
  cluster.put('a', '1');
  await clock.run(10_000);
  expect(watches.creates).toHaveLength(1);

  watches.holdsEvents = false;
  watches.cut();
  await clock.run(1_000);

  expect(apply.mock.calls).toMatchObject([[[{ kv: { modRevision: 2 } }]]]);
});

test('sync resolves after a server that used to respond starts to ignore progress requests', async () => {
  const cluster = new MiniCluster();
  const opening = cluster.client().text.follow('a/');
  await cluster.clock.run(5_000);
  const map = await opening;
  onTestFinished(() => map.close());
  cluster.watches.ignoresProgress = true;
  cluster.put('other', '1');
  expect(await cluster.clock.outcome(map.sync({ timeoutMs: 2_000 }))).toMatchObject({ status: 'fulfilled' });
});
