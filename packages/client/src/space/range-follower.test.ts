import { expect, test, vi } from 'vitest';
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
