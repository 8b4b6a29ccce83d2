import { kvErrors, Status } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Client } from '../client.ts';
import { rejection } from '../testing/fake-client.ts';
import { FaultyCluster } from '../testing/faulty-cluster.ts';

const all = ['a:1', 'b:1', 'c:1'];
const calls = {
  get: (client: Client, timeoutMs: number) => client.kv.get('k', {}, { timeoutMs }),
  put: (client: Client, timeoutMs: number) => client.kv.put('k', 'v', {}, { timeoutMs }),
  lock: (client: Client, timeoutMs: number) => client.rpc.lock.lock({}, { timeoutMs }),
};

/** Starts a call at each interval, without waiting for the previous one. Returns the times at which calls fail. */
function keepCalling({ clock }: FaultyCluster, intervalMs: number, call: () => Promise<unknown>): number[] {
  const failuresMs: number[] = [];
  const next = (): void => {
    call().catch(() => failuresMs.push(clock.nowMs()));
    clock.after(intervalMs, next);
  };
  next();
  return failuresMs;
}

test('the number of dials per endpoint is bounded, whatever the calls do', async () => {
  const durationMs = 40_000;
  const caller = fc.record({
    kind: fc.constantFrom('get', 'put', 'lock'),
    intervalMs: fc.integer({ min: 200, max: 2_000 }),
    timeoutMs: fc.constantFrom(20, 100, 300, 1_000, 4_500, 60_000),
  });
  const scenario = fc.record({
    endpoints: fc.subarray(all, { minLength: 1 }),
    callersOfClients: fc.array(fc.array(caller, { minLength: 1, maxLength: 3 }), { minLength: 1, maxLength: 3 }),
    roundTripMs: fc.constantFrom(1, 50, 200),
    handshakeWorkMs: fc.constantFrom(0, 300, 1_500, 5_000, 30_000),
    pauseMs: fc.integer({ min: 0, max: 15_000 }),
  });
  const property = fc.asyncProperty(scenario, async ({ endpoints, callersOfClients, pauseMs, ...network }) => {
    const cluster = Object.assign(new FaultyCluster(endpoints), network, { isLockBusy: true, handshakeWorkMs: 0 });
    const clients = callersOfClients.map(() => cluster.addClient());
    await cluster.clock.settle(Promise.all(clients.map((client) => client.kv.get('k'))));
    const firstDials = cluster.connections.length;
    cluster.handshakeWorkMs = network.handshakeWorkMs;
    cluster.pause(pauseMs);
    for (const [i, client] of clients.entries())
      for (const { kind, intervalMs, timeoutMs } of callersOfClients[i]!)
        keepCalling(cluster, intervalMs, () => calls[kind](client, timeoutMs));
    await cluster.clock.run(durationMs);

    const redials = cluster.connections.slice(firstDials);
    for (const client of clients) {
      for (const endpoint of endpoints) {
        const dials = redials.filter(({ dial }) => dial.client === client && dial.endpoint === endpoint);
        const established = dials.filter(({ wasEstablished }) => wasEstablished).length;
        // The pause can cost a replacement and a trial. After that, every fifth connection lasts for its grace period.
        expect(established).toBeLessThanOrEqual(2 + (5 * durationMs) / 5_000);
        // A dial is raced after each timeout of 2 s. The transport repeats it after 20 s.
        const periodicDials = durationMs / 2_000 + durationMs / 20_000;
        expect(dials.length).toBeLessThanOrEqual(2 + established + periodicDials);
      }
    }
  });
  await fc.assert(property, { numRuns: 20 });
});

test.each([
  { length: 15, recoveryMs: 40_000, dialsMax: 80 },
  { length: 30, recoveryMs: 60_000, dialsMax: 250 },
])(
  'a member with a backlog of handshakes from $length clients recovers from a pause',
  async ({ length, recoveryMs, dialsMax }) => {
    const cluster = new FaultyCluster(['a:1']);
    const { clock, connections } = cluster;
    const clients = Array.from({ length }, () => cluster.addClient());
    await clock.settle(Promise.all(clients.map((client) => client.kv.get('k'))));
    cluster.handshakeWorkMs = 1_000;
    cluster.pause(6_000);
    const failuresMs = clients.map((client) => keepCalling(cluster, 4_000, () => calls.get(client, 2_000)));
    await clock.run(120_000);
    expect(failuresMs.flat().filter((timeMs) => timeMs > recoveryMs)).toEqual([]);
    expect(connections.length).toBeLessThanOrEqual(dialsMax);
  },
);

test('a call outlasts a long outage in which no dial completes', async () => {
  const { clock, client, faults } = new FaultyCluster(['a:1']);
  faults.set('a:1', 'vanished');
  clock.after(300_000, () => faults.clear());
  expect((await clock.outcome(calls.get(client, 600_000))).status).toBe('fulfilled');
});

const outages = ['a:1', 'x:1'].flatMap((endpoint) => [6, 16, 25, 45, 70, 90].map((s) => [endpoint, s] as const));
test.for(outages)(
  'a client of %s recovers within 5 s after its packets were lost for %i s',
  async ([endpoint, outageS]) => {
    const cluster = new FaultyCluster([endpoint]);
    cluster.balancers.set('x:1', () => 'a:1');
    const { clock, client, faults, connections } = await cluster.connect();
    await clock.run(6_000);
    faults.set('a:1', 'vanished');
    connections[0]!.stall();
    clock.after(outageS * 1_000, () => faults.clear());
    const restoredMs = clock.nowMs() + outageS * 1_000;
    while ((await clock.outcome(calls.get(client, 1_000))).status === 'rejected') await clock.run(100);
    expect(clock.nowMs() - restoredMs).toBeLessThan(5_000);
  },
);

test('a slow handshake completes after an earlier dial has reached a frozen member', async () => {
  const cluster = Object.assign(new FaultyCluster(['x:1']), { handshakeMs: 5_000 });
  const { clock, client, faults, balancers, connections } = cluster;
  faults.set('a:1', 'vanished');
  balancers.set('x:1', () => (connections.length === 0 ? 'a:1' : 'b:1'));
  await clock.settle(calls.get(client, 32_000));
  await clock.run(3_000);
  expect(connections.filter(({ isFinished }) => !isFinished)).toHaveLength(1);
});

test('an overdue dial to a frozen member releases its slot at a balancer with a connection limit', async () => {
  const { clock, client, faults, balancers, connections } = new FaultyCluster(['x:1']);
  faults.set('a:1', 'vanished');
  // Connections beyond the limit get no response either.
  balancers.set('x:1', () => (connections[0]?.isFinished === true ? 'b:1' : 'a:1'));
  expect((await clock.outcome(calls.get(client, 170_000))).status).toBe('fulfilled');
});

test('a trial races a dial that reaches a frozen member after refused dials', async () => {
  const { clock, client, faults, balancers, connections } = new FaultyCluster(['x:1']);
  faults.set('a:1', 'vanished');
  balancers.set('x:1', () => {
    const dial = connections.length;
    if (dial < 3) clock.after(1, () => connections[dial]!.close());
    return dial <= 3 ? 'a:1' : 'b:1';
  });
  expect((await clock.outcome(calls.get(client, 6_000))).status).toBe('fulfilled');
});

test.each(['vanished', 'leaderless', 'oneWay'] as const)(
  'a busy client with short timeouts leaves the first address of a name, whose member is %s',
  async (fault) => {
    const cluster = new FaultyCluster(['name:1']);
    cluster.balancers.set('name:1', (seeksMember) => (seeksMember ? 'b:1' : 'a:1'));
    cluster.roundTripMs = 40;
    const { clock, client, faults } = await cluster.connect();
    await clock.run(5_000);
    faults.set('a:1', fault);
    const failuresMs = keepCalling(cluster, 20, () => calls.get(client, 1_000));
    await clock.run(15_000);
    expect(failuresMs.filter((timeMs) => timeMs > 15_000)).toEqual([]);
  },
);

test('a lease holder leaves the first address of a name, whose member times out a renewal', async () => {
  const cluster = new FaultyCluster(['name:1']);
  cluster.balancers.set('name:1', (seeksMember) => (seeksMember ? 'b:1' : 'a:1'));
  const { clock, client, connections } = await cluster.connect();
  client.lease.keepAlive(7n);
  await clock.run(100);
  connections[0]!.endCalls({ code: Status.UNAVAILABLE, message: kvErrors.timeout.message });
  await clock.run(300);
  expect(cluster.endpointsOf('LeaseKeepAlive')).toEqual(['a:1', 'b:1']);
});

test('a trial takes over from an untested connection that replaced the checked one', async () => {
  const cluster = Object.assign(new FaultyCluster(['name:1']), { roundTripMs: 40 });
  cluster.balancers.set('name:1', (seeksMember) => (seeksMember ? 'b:1' : 'a:1'));
  const { clock, client, faults } = await cluster.connect();
  faults.set('a:1', 'oneWay');
  // The status calls after each timeout get only 30 ms, so the connection is silent during its read probe.
  const failuresMs = keepCalling(cluster, 50, () => calls.get(client, 300));
  await clock.run(15_000);
  expect(failuresMs.filter((timeMs) => timeMs > 10_000)).toEqual([]);
});

test('a short pause costs two redials, even if a handshake takes longer than the timeout of a call', async () => {
  const cluster = await new FaultyCluster(['a:1']).connect();
  await cluster.clock.run(5_000);
  Object.assign(cluster, { roundTripMs: 100, handshakeMs: 1_400 });
  cluster.pause(1_200);
  const failuresMs = keepCalling(cluster, 25, () => calls.get(cluster.client, 1_000));
  await cluster.clock.run(15_000);
  expect([failuresMs.filter((timeMs) => timeMs > 11_000), cluster.connections.length]).toEqual([[], 3]);
});

test('the first timeout replaces a dropped connection, including a replacement after its grace period', async () => {
  const { clock, client, connections } = await new FaultyCluster(['a:1']).connect();
  for (let drops = 1; drops <= 3; drops++, await clock.run(5_000)) {
    connections.at(-1)!.stall();
    await rejection(clock, calls.get(client, 300));
    await clock.settle(calls.get(client, 300));
    expect(connections).toHaveLength(1 + drops);
  }
});

test.for([0, 5_000])('timeouts leave a first redial to the faulty member, %i ms after connecting', async (ageMs) => {
  const cluster = new FaultyCluster(['x:1']);
  cluster.balancers.set('x:1', () => (cluster.connections.length < 2 ? 'a:1' : 'b:1'));
  const { clock, client, faults } = await cluster.connect();
  await clock.run(ageMs);
  faults.set('a:1', 'oneWay');
  const outcomes = [];
  for (let i = 0; i < 4; i++, await clock.run(100)) outcomes.push((await clock.outcome(calls.get(client, 300))).status);
  expect(outcomes).toEqual(['rejected', 'rejected', 'rejected', 'fulfilled']);
});

test.for([0, 400])('each of four drops costs one timeout, if the caller then waits for %i ms', async (waitMs) => {
  const cluster = Object.assign(new FaultyCluster(['a:1']), { handshakeMs: 50 });
  const { clock, client, connections } = await cluster.connect();
  for (let drops = 1; drops <= 4; drops++, await clock.run(100)) {
    connections.at(-1)!.stall();
    await rejection(clock, calls.get(client, 100));
    await clock.run(waitMs);
    await clock.settle(calls.get(client, 300));
    expect(connections).toHaveLength(1 + drops);
  }
});

test.for([2, 3, 4])('timeouts leave the faulty member after %i redials in a row have reached it', async (redials) => {
  const cluster = new FaultyCluster(['x:1']);
  cluster.balancers.set('x:1', () => (cluster.connections.length <= redials ? 'a:1' : 'b:1'));
  const { clock, client, faults } = await cluster.connect();
  faults.set('a:1', 'oneWay');
  const beganMs = clock.nowMs();
  while ((await clock.outcome(calls.get(client, 300))).status === 'rejected') await clock.run(50);
  expect(clock.nowMs() - beganMs).toBeLessThan(4_000);
});

test('timeouts of the Lock RPC close no connection that responds to probes', async () => {
  const cluster = await new FaultyCluster(all).connect();
  cluster.isLockBusy = true;
  for (let i = 0; i < 4; i++) await rejection(cluster.clock, calls.lock(cluster.client, 4_500));
  expect(cluster.connections.map(({ isFinished }) => isFinished)).toEqual([false, false, false]);
});

test('a timeout of the Lock RPC leaves a member behind a balancer whose fault the probes miss', async () => {
  const cluster = Object.assign(new FaultyCluster(['x:1']), { listsMembersLocally: true });
  cluster.balancers.set('x:1', () => (cluster.connections.length === 0 ? 'a:1' : 'b:1'));
  const { clock, client, faults } = await cluster.connect();
  faults.set('a:1', 'oneWay');
  await rejection(clock, calls.lock(client, 4_500));
  await clock.settle(calls.lock(client, 4_500));
  expect(cluster.endpointsOf('Lock')).toEqual(['a:1', 'b:1']);
});

test('after a timeout of the Lock RPC, calls avoid its endpoint until a check', async () => {
  const cluster = await new FaultyCluster(all).connect();
  const { clock, client, faults } = cluster;
  faults.set('a:1', 'oneWay');
  await rejection(clock, calls.lock(client, 1_500));
  for (let i = 0; i < 4; i++) await clock.outcome(calls.lock(client, 1_500));
  expect(cluster.endpointsOf('Lock')).toEqual(['a:1', 'b:1', 'c:1', 'b:1', 'c:1']);
});
