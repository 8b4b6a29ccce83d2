import { WatchRequest } from '@quorate/proto';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { WatchEvent } from '../calls/api.ts';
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
