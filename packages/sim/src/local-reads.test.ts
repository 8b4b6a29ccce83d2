/** Read leases in virtual time: which reads are local, and how long writes wait for a holder. */
import { valuesOnlyHeader } from '@quorate/client/internal';
import { services } from '@quorate/proto';
import { OwnMetadata } from '@quorate/server';
import { expect, test } from 'vitest';
import { rootMetadata } from './cluster/requests.ts';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { range, put } = services.kv.methods;
const valuesOnly = new OwnMetadata({ [valuesOnlyHeader]: 'true' });

interface Scene {
  readonly cluster: SimCluster;
  readonly leader: SimMember;
  readonly follower: SimMember;
  readonly other: SimMember;
}

/** Runs `body` on three members that read every 50 ms, once all of them hold a lease. */
async function withLeases(body: (scene: Scene) => Promise<void>): Promise<void> {
  const cluster = new SimCluster({ seed: 1, size: 3, config: { localReads: true } });
  const keepReading = (): void => {
    for (const member of cluster.members) if (member.serving !== undefined) isLocal(cluster, member);
    cluster.scheduler.after(50, keepReading);
  };
  await cluster.simulate(async () => {
    cluster.start();
    keepReading();
    await cluster.waitFor(() => (cluster.members.every((one) => isLocal(cluster, one)) ? undefined : 'leases'));
    const leader = cluster.leader()!;
    const [follower, other] = cluster.members.filter((member) => member !== leader);
    await body({ cluster, leader, follower: follower!, other: other! });
  });
}

/** Starts a read, and returns whether it was served immediately. */
function isLocal(
  { requests }: SimCluster,
  host: SimMember,
  key = 'a',
  metadata: typeof rootMetadata = valuesOnly,
): boolean {
  let isServed = false;
  requests.stream(host, range, { key: Buffer.from(key) }, metadata, ({ response }) => {
    isServed = response !== undefined;
    return false;
  });
  return isServed;
}

/** Resolves with the latency of a put. */
async function putMs({ scheduler, requests }: SimCluster, host: SimMember): Promise<number> {
  const startedMs = scheduler.nowMs;
  const { error } = await requests.send(host, put, { key: Buffer.from('a') });
  expect(error).toBeUndefined();
  return scheduler.nowMs - startedMs;
}

test('a pending write makes only the reads that it affects fall back', () =>
  withLeases(async ({ cluster, leader, follower }) => {
    follower.hangDisk(40);
    const written = putMs(cluster, leader);
    await cluster.scheduler.sleep(20);
    expect({
      sameKey: isLocal(cluster, follower, 'a'),
      otherKey: isLocal(cluster, follower, 'b'),
      withRevision: isLocal(cluster, follower, 'b', rootMetadata),
      onLeader: isLocal(cluster, leader, 'a', rootMetadata),
    }).toEqual({ sameKey: false, otherKey: true, withRevision: false, onLeader: true });
    expect(await written).toBeGreaterThanOrEqual(40);
  }));

test.each([
  ['crashes', (member: SimMember) => member.crash('process'), 510],
  ['is paused', (member: SimMember) => member.pause(5_000), 510],
  ['has a stalled disk', (member: SimMember) => member.hangDisk(5_000), 610],
  ['stops gracefully', (member: SimMember) => member.shutDown(), 20],
])('a holder that %s delays writes once', (_, disturb, delayMsMax) =>
  withLeases(async ({ cluster, leader, follower }) => {
    disturb(follower);
    expect(await putMs(cluster, leader)).toBeLessThan(delayMsMax);
    for (let i = 0; i < 10; i++) {
      await cluster.scheduler.sleep(100);
      expect(await putMs(cluster, leader)).toBeLessThan(20);
    }
  }),
);

test('a holder that has delayed a write gets a lease again only after its probation', () =>
  withLeases(async ({ cluster, leader, follower }) => {
    follower.pause(600);
    await putMs(cluster, leader);
    await cluster.scheduler.sleep(2_500);
    expect(isLocal(cluster, follower)).toBe(false);
    await cluster.scheduler.sleep(1_000);
    expect(isLocal(cluster, follower)).toBe(true);
  }));

test('a leadership transfer revokes the leases instead of waiting for them', () =>
  withLeases(async ({ cluster, leader, follower }) => {
    await cluster.requests.moveLeader(leader, follower.id!);
    expect(await putMs(cluster, follower)).toBeLessThan(20);
  }));

test('a leader that stops gracefully does not delay its successor', () =>
  withLeases(async ({ cluster, leader }) => {
    leader.shutDown();
    await cluster.waitFor(() => (cluster.leader() === undefined ? 'a successor' : undefined));
    expect(await putMs(cluster, cluster.leader()!)).toBeLessThan(20);
  }));

test('a new leader waits for an unreachable holder, until a rolling restart turns leases off', () =>
  withLeases(async ({ cluster, leader, follower, other }) => {
    const failoverMs = async (): Promise<number> => {
      const old = await cluster.converge();
      const [successor, absent] = cluster.members.filter((member) => member !== old);
      absent!.pause(1_000);
      await cluster.requests.moveLeader(old, successor!.id!);
      return putMs(cluster, successor!);
    };
    expect(await failoverMs()).toBeGreaterThan(450);
    for (const member of [follower, other, leader]) {
      await cluster.converge();
      Object.assign(member.config, { localReads: false });
      member.shutDown();
      await cluster.waitFor(() => (member.alive ? 'the shutdown' : undefined));
      member.start();
      await cluster.waitFor(() => (member.isPublished ? undefined : 'the restart'));
    }
    expect(await failoverMs()).toBeLessThan(20);
  }));

test('a loop of local reads yields to the event loop', () =>
  withLeases(async ({ cluster, follower }) => {
    let hasYielded = false;
    cluster.scheduler.after(0, () => (hasYielded = true));
    const startedMs = cluster.scheduler.nowMs;
    for (let i = 0; i < 1_000; i++) await cluster.requests.send(follower, range, { key: Buffer.from('a') });
    expect({ hasYielded, tookMs: cluster.scheduler.nowMs - startedMs }).toEqual({ hasYielded: true, tookMs: 0 });
  }));

test('a sole voter reads locally without the setting, except while it restarts or stops', async () => {
  const cluster = new SimCluster({ seed: 1, size: 1, config: {} });
  await cluster.simulate(async () => {
    cluster.start();
    const member = await cluster.converge();
    await putMs(cluster, member);
    expect(isLocal(cluster, member, 'a', rootMetadata)).toBe(true);
    member.crash('process');
    member.start();
    await cluster.waitFor(() => (member.running === undefined ? 'the restart' : undefined));
    const { response } = await cluster.requests.send(member, range, { key: Buffer.from('a') });
    expect(response?.count).toBe(1);
    await cluster.converge();
    expect(isLocal(cluster, member)).toBe(true);
    await member.running!.stop();
    expect(isLocal(cluster, member)).toBe(false);
  });
});
