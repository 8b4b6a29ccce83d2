import { SeededRandom } from '@quorate/base';
import { IdentifiedWrite, kvErrors, Status, services } from '@quorate/proto';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { rejection } from '../testing/fake-client.ts';
import { FaultyCluster, FaultyConnection } from '../testing/faulty-cluster.ts';

const all = ['a:1', 'b:1', 'c:1'];
const connected = (): Promise<FaultyCluster> => new FaultyCluster(all).connect();

describe.each([
  ['leaderless', 1_000],
  ['oneWay', 5_000],
  ['vanished', 6_000],
  ['notServing', 1_000],
] as const)('with one %s member', (fault, timeoutMs) => {
  test('a read in flight moves, and later ones avoid the member', async () => {
    const cluster = await connected();
    const { clock, client, faults } = cluster;
    faults.set('a:1', fault);
    await clock.settle(client.kv.get('k', {}, { timeoutMs }));
    for (let i = 0; i < 20; i++, await clock.run(1_000)) await clock.settle(client.kv.get('k', {}, { timeoutMs: 10 }));
    expect(cluster.endpointsOf('Range').filter((endpoint) => endpoint !== 'a:1')).toHaveLength(21);
  });

  test('a write that waits for its session moves', async () => {
    const cluster = await connected();
    cluster.faults.set('a:1', fault);
    await cluster.clock.settle(cluster.client.kv.put('k', 'v', {}, { timeoutMs }));
    expect(cluster.endpointsOf('Put')).toEqual(['b:1']);
  });

  test('a write in flight moves with its request ID', async () => {
    const { clock, client, faults, requests } = await connected();
    for (const _ of all) await clock.settle(client.kv.put('k', 'v'));
    faults.set('a:1', fault);
    await clock.settle(client.kv.put('k', 'v', {}, { timeoutMs }));
    const { bytes } = requests.findLast(({ method }) => method === 'Put')!;
    expect(IdentifiedWrite.decode(bytes).requestId).toMatchObject({ sequence: 2, attempt: 1 });
  });
});

test('sends only probes as background calls, which let the process exit', async () => {
  const { clock, client, faults } = await connected();
  const open = vi.spyOn(FaultyConnection.prototype, 'open');
  onTestFinished(() => open.mockRestore());
  faults.set('a:1', 'leaderless');
  await clock.settle(client.kv.get('k'));
  const calls = open.mock.calls.map(([path, , options]) => [path.split('/').at(-1), options?.isBackground === true]);
  expect(Object.fromEntries(calls)).toEqual({ Range: false, Check: true, MemberList: true });
});

describe('a member without a leader', () => {
  test('loses the open watch of an idle client', async () => {
    const cluster = await connected();
    cluster.client.watch('k');
    await cluster.clock.run(20_000);
    cluster.faults.set('a:1', 'leaderless');
    await cluster.clock.run(3_500);
    expect(cluster.endpointsOf('Watch')).toEqual(['a:1', 'b:1']);
  });

  test.each(['Lock', 'Observe'])('fails a waiting %s RPC, which is not retried', async (method) => {
    const cluster = await connected();
    const { clock, client, faults } = cluster;
    const leaders = method === 'Observe' ? client.serverStream(services.election.methods.observe, {}) : undefined;
    if (leaders !== undefined) await clock.settle(leaders.next());
    faults.set('a:1', 'leaderless');
    const error = await rejection(clock, leaders?.next() ?? client.rpc.lock.lock({}));
    expect(error).toMatchObject({ status: Status.UNAVAILABLE, sent: true, endpoint: 'a:1' });
    expect(cluster.endpointsOf(method)).toEqual(['a:1']);
  });

  test('keeps pinned calls, and those that cannot be retried', async () => {
    const cluster = await connected();
    const { clock, client, faults } = cluster;
    cluster.hasSessions = false;
    faults.set('a:1', 'leaderless');
    const calls = [
      client.kv.get('k', {}, { endpoint: 'a:1' }),
      ...all.map(() => client.kv.get('k', {}, { retry: 'never' })),
      ...all.map(() => client.kv.put('k', 'v')),
      client.lease.timeToLive(1n),
    ];
    clock.after(5_000, () => faults.clear());
    await clock.settle(Promise.all(calls));
    const endpoints = ['Range', 'Put', 'LeaseTimeToLive'].map((method) => cluster.endpointsOf(method));
    expect(endpoints).toEqual([['a:1', ...all], all, ['a:1', 'b:1']]);
  });

  test('is avoided as soon as a write without a request ID waits there', async () => {
    const cluster = await connected();
    cluster.hasSessions = false;
    cluster.faults.set('a:1', 'leaderless');
    for (let i = 0; i < 5; i++, await cluster.clock.run(500)) void cluster.client.kv.put('k', 'v');
    expect(cluster.endpointsOf('Put')).toEqual([...all, 'b:1', 'c:1']);
  });

  test('is avoided after one short timeout, until it has a leader again', async () => {
    const cluster = await connected();
    const { clock, client, faults } = cluster;
    faults.set('a:1', 'leaderless');
    clock.after(10_000, () => faults.clear());
    const outcomes = [];
    for (let i = 0; i < 20; i++, await clock.run(1_000))
      outcomes.push((await clock.outcome(client.kv.get('k', {}, { timeoutMs: 100 }))).status);
    expect(outcomes.lastIndexOf('rejected')).toBe(0);
    expect(cluster.endpointsOf('Range').slice(-3).sort()).toEqual(all);
  });

  test('serves serializable reads as soon as no other is reachable', async () => {
    const cluster = await connected();
    const { clock, client, faults, connections } = cluster;
    faults.set('a:1', 'leaderless');
    await clock.settle(client.kv.get('k'));
    faults.set('b:1', 'vanished').set('c:1', 'vanished');
    for (const connection of connections.slice(1)) connection.close();
    await clock.settle(client.kv.get('k', { serializable: true }, { timeoutMs: 100 }));
    expect(cluster.endpointsOf('Range')).toEqual(['a:1', 'b:1', 'a:1']);
  });
});

test.each([
  [false, 'keeps its calls', 60],
  [true, 'loses its calls', 61],
])(
  'with countsBytes %s, a member that holds its probes %s, and gets no more until it responds',
  async (countsBytes, _, moved) => {
    const cluster = await connected();
    const { clock, client, faults } = cluster;
    const keepReading = async (): Promise<void> => {
      for (let i = 0; i < 60; i++, await clock.run(200)) await clock.settle(client.kv.get('k', {}, { timeoutMs: 10 }));
    };
    cluster.countsBytes = countsBytes;
    faults.set('a:1', 'silent');
    const slow = client.kv.get('k');
    await clock.run(3_000);
    await keepReading();
    faults.clear();
    await clock.settle(slow);
    expect(cluster.endpointsOf('Range').filter((endpoint) => endpoint !== 'a:1')).toHaveLength(moved);
    await keepReading();
    expect(cluster.endpointsOf('Range').slice(-3).sort()).toEqual(all);
  },
);

test('a member that hears its leader but cannot reach it loses the watch of an idle client', async () => {
  const cluster = await connected();
  cluster.client.watch('k');
  await cluster.clock.run(31_000);
  expect(cluster.endpointsOf('MemberList')).toHaveLength(2);
  cluster.faults.set('a:1', 'oneWay');
  await cluster.clock.run(20_000);
  expect(cluster.endpointsOf('Watch')).toEqual(['a:1', 'b:1']);
});

describe.each([[['x:1']], [['x:1', 'y:1']]])('behind the balancers %j', (endpoints) => {
  /** All connections lead to member a. After the fault, so do the first `unluckyDials` new ones. */
  async function behindBalancers(unluckyDials: number): Promise<FaultyCluster> {
    const cluster = new FaultyCluster(endpoints);
    const pick = (): string => (cluster.faults.size === 0 || unluckyDials-- > 0 ? 'a:1' : 'b:1');
    for (const endpoint of endpoints) cluster.balancers.set(endpoint, pick);
    return cluster.connect();
  }

  describe.each([
    ['leaderless', 0, 6_000],
    ['leaderless', 2, 8_000],
    ['vanished', 0, 8_000],
    ['vanished', 2, 12_000],
    ['oneWay', 0, 25_000],
  ] as const)('with a %s member and %i more dials to it', (fault, unluckyDials, limitMs) => {
    // Until a call times out, a client keeps its only connection, and waits for one trial at a time.
    const waitingLimitMs = endpoints.length === 1 && fault === 'vanished' && unluckyDials > 0 ? 17_000 : limitMs;

    test('the watch of an idle client moves, and the old connections close', async () => {
      const cluster = await behindBalancers(unluckyDials);
      cluster.client.watch('k');
      await cluster.clock.run(4_000);
      cluster.faults.set('a:1', fault);
      await cluster.clock.run(waitingLimitMs);
      expect(cluster.endpointsOf('Watch').at(-1)).toBe('b:1');
      await cluster.clock.run(30_000);
      expect(cluster.connections.filter(({ isFinished }) => !isFinished)).toHaveLength(endpoints.length);
    });

    test('a read and a write in flight move', async () => {
      const { clock, client, faults } = await behindBalancers(unluckyDials);
      await clock.settle(client.kv.put('k', 'v'));
      faults.set('a:1', fault);
      const call = { timeoutMs: waitingLimitMs };
      const outcome = await clock.outcome(
        Promise.all([client.kv.get('k', {}, call), client.kv.put('k', 'v', {}, call)]),
      );
      expect(outcome.status).toBe('fulfilled');
    });

    test('a busy client with short timeouts recovers', async () => {
      const { clock, client, faults } = await behindBalancers(unluckyDials);
      faults.set('a:1', fault);
      const get = () => clock.outcome(client.kv.get('k', {}, { timeoutMs: 300 }));
      for (const untilMs = clock.nowMs() + limitMs; clock.nowMs() < untilMs; await clock.run(100)) await get();
      for (let i = 0; i < 10; i++) expect((await get()).status).toBe('fulfilled');
    });
  });

  test('a client whose calls are rare and short recovers, and then stops probing', async () => {
    const { clock, client, faults } = await behindBalancers(0);
    faults.set('a:1', 'leaderless');
    const outcomes = [];
    for (let i = 0; i < 3; i++, await clock.run(30_000))
      outcomes.push((await clock.outcome(client.kv.get('k', {}, { timeoutMs: 1_000 }))).status);
    expect([outcomes, clock.timerCount]).toEqual([['rejected', 'fulfilled', 'fulfilled'], 0]);
  });

  test('a timeout replaces a connection whose fault the probes miss', async () => {
    const cluster = await behindBalancers(0);
    const { clock, client, faults } = cluster;
    cluster.listsMembersLocally = true;
    faults.set('a:1', 'oneWay');
    const outcomes = [];
    for (let i = 0; i < 6; i++)
      outcomes.push((await clock.outcome(client.kv.get('k', {}, { timeoutMs: 3_000 }))).status);
    expect(outcomes.lastIndexOf('rejected')).toBe(endpoints.length - 1);
  });

  test('a Lock RPC stays if a proxy sends only some probes to an isolated member', async () => {
    const cluster = await behindBalancers(0);
    const { clock, client, faults, balancers } = cluster;
    faults.set('waiting', 'oneWay').set('a:1', 'leaderless');
    const random = new SeededRandom(1);
    const pick = (): string => (cluster.endpointsOf('Lock').length === 0 ? 'waiting' : `${'abc'[random.below(3)]}:1`);
    for (const endpoint of endpoints) balancers.set(endpoint, pick);
    cluster.balancesRequests = true;
    clock.after(300_000, () => faults.clear());
    expect((await clock.outcome(client.rpc.lock.lock({}))).status).toBe('fulfilled');
  });

  test('a keep-alive that the member ends for lack of a leader does not wait for another election', async () => {
    const cluster = await behindBalancers(0);
    const { clock, client, faults, connections } = cluster;
    client.lease.keepAlive(1n);
    await clock.run(2_000);
    faults.set('a:1', 'leaderless');
    connections[0]!.endCalls({ code: Status.UNAVAILABLE, message: kvErrors.noLeader.message });
    await clock.run(1_100);
    expect(cluster.endpointsOf('LeaseKeepAlive').at(-1)).toBe('b:1');
  });

  test('a read moves even if each handshake takes longer than the dial timeout', async () => {
    const cluster = await behindBalancers(0);
    cluster.handshakeMs = 3_000;
    cluster.faults.set('a:1', 'leaderless');
    const outcome = await cluster.clock.outcome(cluster.client.kv.get('k', {}, { timeoutMs: 10_000 }));
    expect(outcome.status).toBe('fulfilled');
  });

  test('a keep-alive that the member rejects immediately moves', async () => {
    const { clock, client, faults } = await behindBalancers(0);
    faults.set('a:1', 'leaderless');
    const lease = client.lease.keepAlive(1n, { validUntilMs: clock.nowMs() + 10_000 });
    await clock.run(30_000);
    expect(lease.isAlive).toBe(true);
  });

  test('a dial that reaches a frozen member does not hold up the next one', async () => {
    const cluster = new FaultyCluster(endpoints);
    const { clock, client, faults, balancers } = cluster;
    faults.set('a:1', 'vanished');
    for (const endpoint of endpoints) balancers.set(endpoint, () => (clock.nowMs() < 1_000 ? 'a:1' : 'b:1'));
    await clock.settle(client.kv.get('k', {}, { timeoutMs: 2_500 }));
    expect(cluster.endpointsOf('Range')).toEqual(['b:1']);
  });

  test('a lost quorum causes few redials, and moves no Lock RPC', async () => {
    const cluster = await behindBalancers(Number.POSITIVE_INFINITY);
    const { clock, client, faults, connections } = cluster;
    faults.set('a:1', 'leaderless');
    clock.after(300_000, () => faults.clear());
    client.watch('k');
    await clock.settle(Promise.all([client.rpc.lock.lock({}), client.kv.get('k')]));
    expect(['Watch', 'Lock', 'Range'].flatMap((method) => cluster.endpointsOf(method))).toEqual(['a:1', 'a:1', 'a:1']);
    expect(connections.length).toBeLessThan(40);
    expect(connections.filter(({ isFinished }) => !isFinished)).toEqual(connections.slice(0, endpoints.length));
  });

  test('a pinned call stays, and causes no probe', async () => {
    const cluster = await behindBalancers(0);
    cluster.faults.set('a:1', 'leaderless');
    cluster.clock.after(20_000, () => cluster.faults.clear());
    await cluster.clock.settle(cluster.client.kv.get('k', {}, { endpoint: 'x:1' }));
    expect([cluster.endpointsOf('Range'), cluster.endpointsOf('Check')]).toEqual([['a:1'], []]);
  });

  test('a watch stays on a slow link, on which bytes keep arriving', async () => {
    const cluster = await behindBalancers(0);
    cluster.client.watch('k');
    await cluster.clock.run(100);
    cluster.connections[0]!.trickle(60_000);
    await cluster.clock.run(70_000);
    expect([cluster.endpointsOf('Watch'), cluster.connections.length]).toEqual([['a:1'], endpoints.length]);
  });

  test('closing the client during a trial leaves no connection open', async () => {
    const { clock, client, faults, connections } = await behindBalancers(0);
    faults.set('a:1', 'leaderless').set('b:1', 'silent');
    client.watch('k');
    while (connections.length === endpoints.length) await clock.run(100);
    client.close();
    await clock.run(10_000);
    expect([connections.filter(({ isFinished }) => !isFinished), clock.timerCount]).toEqual([[], 0]);
  });
});

test.each([
  [501.5, 0],
  [1_500, 0],
  [30_000, 10],
])('nothing moves during an election of %d ms, which causes at most %d redials', async (durationMs, redialsMax) => {
  const cluster = await connected();
  const { clock, client, faults, connections } = cluster;
  for (const endpoint of all) faults.set(endpoint, 'leaderless');
  clock.after(durationMs, () => faults.clear());
  client.watch('k');
  const call = { timeoutMs: durationMs + 20 };
  await clock.settle(Promise.all([client.kv.get('k', {}, call), client.kv.put('k', 'v', {}, call)]));
  await clock.run(5_000);
  expect(['Watch', 'Range', 'Put'].flatMap((method) => cluster.endpointsOf(method))).toEqual(all);
  expect(connections.length).toBeLessThanOrEqual(3 + redialsMax);
});

test.each([
  [12_000, 'fulfilled'],
  [30_000, 'rejected'],
])('a Lock RPC on a member whose reads stall for %i ms is %s', async (durationMs, status) => {
  const { clock, client, faults } = await connected();
  faults.set('a:1', 'oneWay');
  clock.after(durationMs, () => faults.clear());
  const lock = client.rpc.lock.lock({});
  for (const _ of all) void client.kv.get('k');
  expect((await clock.outcome(lock)).status).toBe(status);
});

test('calls stay balanced if every member is too busy for its probes', async () => {
  const cluster = await connected();
  const { clock, client, faults } = cluster;
  for (const endpoint of all) faults.set(endpoint, 'silent');
  for (const waitMs of [3_000, 10]) {
    for (const _ of all) void client.kv.get('k');
    await clock.run(waitMs);
  }
  expect(cluster.endpointsOf('Range')).toEqual([...all, ...all]);
});

describe('a client whose token has expired', () => {
  /** Its watch is on member a, behind a balancer that sends later connections to member b. */
  async function idleWithExpiredToken(): Promise<FaultyCluster> {
    const cluster = new FaultyCluster(['x:1'], { username: 'app', password: 'secret' });
    cluster.balancers.set('x:1', () => (cluster.connections.length === 0 ? 'a:1' : 'b:1'));
    cluster.validToken = 'first';
    cluster.client.watch('k');
    await cluster.clock.run(100);
    cluster.validToken = 'second';
    await cluster.clock.run(50_000);
    return cluster;
  }

  test('sends it in only one probe', async () => {
    const { requests } = await idleWithExpiredToken();
    const probes = requests.filter(({ method }) => method === 'MemberList');
    expect(probes.map(({ token }) => token)).toEqual(['first', undefined, undefined]);
  });

  test.each(['leaderless', 'oneWay'] as const)('moves its watch off a %s member', async (fault) => {
    const cluster = await idleWithExpiredToken();
    cluster.faults.set('a:1', fault);
    await cluster.clock.run(25_000);
    expect(cluster.endpointsOf('Watch')).toEqual(['a:1', 'b:1']);
  });
});

test('fast calls cause no probes, and an idle client has no timer', async () => {
  const cluster = await connected();
  const { clock, client } = cluster;
  for (let i = 0; i < 10; i++, await clock.run(600)) await clock.settle(client.kv.put('k', 'v'));
  expect([cluster.endpointsOf('Check'), clock.timerCount]).toEqual([[], 0]);
});

describe('an endpoint that accepts no further connection', () => {
  async function watching(): Promise<FaultyCluster> {
    const cluster = await new FaultyCluster(['a:1']).connect();
    cluster.client.watch('k');
    await cluster.clock.run(100);
    cluster.handshakeMs = 600_000;
    return cluster;
  }

  test.each([
    ['no call', undefined],
    ['a call at its start', 0],
    ['a call after a probe has timed out', 5_500],
  ])('a client keeps its connection through a pause with %s', async (_, callAfterMs) => {
    const cluster = await watching();
    const { clock, client, connections } = cluster;
    connections[0]!.stall(6_000);
    if (callAfterMs !== undefined) clock.after(callAfterMs, () => void client.kv.get('k'));
    await clock.run(11_000);
    await clock.settle(client.kv.get('k', {}, { timeoutMs: 100 }));
    expect([cluster.endpointsOf('Watch'), connections[0]!.isFinished]).toEqual([['a:1'], false]);
  });

  test('a replaced connection frees its slot, although it has a watch', async () => {
    const { clock, client, connections } = await watching();
    connections[0]!.stall(400);
    await rejection(clock, client.kv.get('k', {}, { timeoutMs: 300 }));
    await clock.run(2_500);
    expect(connections[0]!.isFinished).toBe(true);
  });
});

describe('stalled connections', () => {
  test.each([100, 1_000, 2_000, 3_000, 4_500])('a lease survives if all are dropped after %i ms', async (afterMs) => {
    const { clock, client, connections } = await connected();
    const lease = client.lease.keepAlive(1n);
    await clock.run(afterMs);
    for (const connection of connections) connection.stall();
    await clock.run(30_000);
    expect(lease.isAlive).toBe(true);
  });

  test.each([
    [false, 16_100],
    [true, 5_500],
  ])('if all are dropped, a read with countsBytes %s finishes within %i ms', async (countsBytes, timeoutMs) => {
    const cluster = await connected();
    const { clock, client, connections } = cluster;
    cluster.countsBytes = countsBytes;
    for (const connection of connections) connection.stall();
    await clock.settle(client.kv.get('k', {}, { timeoutMs }));
    const open = connections.filter(({ isFinished }) => !isFinished);
    expect(open).toEqual(connections.slice(-3));
  });

  test('without a count of bytes, a slow call finishes, and the connections that respond are kept', async () => {
    const cluster = await connected();
    cluster.countsBytes = false;
    cluster.connections[0]!.stall(8_000);
    await cluster.clock.settle(cluster.client.kv.get('k'));
    expect(cluster.endpointsOf('Range')).toEqual(['a:1']);
    expect(cluster.connections.map(({ isFinished }) => isFinished)).toEqual([true, false, false, false]);
  });
});
