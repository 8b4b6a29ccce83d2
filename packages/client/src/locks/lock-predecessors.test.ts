import { Status } from '@quorate/proto';
import { describe, expect, test, vi } from 'vitest';
import type { FakeStream } from '../testing/fake-network.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { Election } from './election.ts';
import { Mutex } from './mutex.ts';
import { Session } from './session.ts';

const contenders = {
  Mutex: (session: Session) => new Mutex(session, 'name').lock(),
  Election: (session: Session) => new Election(session, 'name').campaign('value'),
};

describe.each(Object.entries(contenders))('a waiting %s', (_, acquire) => {
  async function setUp() {
    const cluster = new MiniCluster();
    const { clock, network, watches } = cluster;
    const client = cluster.client();
    const holder = await Session.open(client);
    await acquire(holder);
    const onAcquired = vi.fn();
    void acquire(await Session.open(client)).then(onAcquired);
    await clock.run(1);

    const rejectIfLeaderless = (stream: FakeStream): void => {
      const requiresLeader = stream.path.endsWith('Watch') && 'hasleader' in stream.attempt.metadata;
      if (requiresLeader && watches.stalled.has(stream.endpoint)) watches.cut(stream.endpoint, 'etcdserver: no leader');
    };
    const { serveStream } = network;
    network.serveStream = (stream) => {
      serveStream(stream);
      rejectIfLeaderless(stream);
    };
    const isolate = (endpoints: readonly string[]): void => {
      for (const endpoint of endpoints) watches.stalled.set(endpoint, cluster.revision);
      for (const stream of watches.streams) rejectIfLeaderless(stream);
    };
    return { clock, network, watches, client, onAcquired, isolate, release: () => cluster.endLease(holder.lease) };
  }

  test('learns of its turn although the member that served its watch is isolated', async () => {
    const { clock, watches, onAcquired, isolate, release } = await setUp();
    isolate([watches.streams[0]!.endpoint]);
    release();
    await clock.run(2_000);
    expect(onAcquired).toHaveBeenCalledOnce();
  });

  test('outlasts a loss of quorum', async () => {
    const { clock, network, watches, client, onAcquired, isolate, release } = await setUp();
    const timeout = { status: Status.UNAVAILABLE, details: 'etcdserver: request timed out' };
    for (const endpoint of client.endpoints) network.behavior.set(endpoint, timeout);
    isolate(client.endpoints);
    await clock.run(40_000);
    expect(onAcquired).not.toHaveBeenCalled();

    for (const endpoint of client.endpoints) network.behavior.set(endpoint, 'serves');
    watches.stalled.clear();
    release();
    await clock.run(5_000);
    expect(onAcquired).toHaveBeenCalledOnce();
  });

  test('reads the queue once before its turn, and once to confirm it', async () => {
    const { clock, network, onAcquired, release } = await setUp();
    release();
    await clock.run(1);
    expect(onAcquired).toHaveBeenCalledOnce();
    expect(network.seen.filter(({ path }) => path.endsWith('Range'))).toHaveLength(2);
  });
});
