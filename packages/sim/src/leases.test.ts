/** Lease expiry in a simulated three-member cluster, including across leader changes. */
import type { LeaseId } from '@quorate/base';
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  type LeaseKeepAliveRequest,
  type LeaseKeepAliveResponse,
  LeaseTimeToLiveRequest,
  type LeaseTimeToLiveResponse,
  PutRequest,
} from '@quorate/proto';
import type { ClientStream, Reply, ServerCall } from '@quorate/rpc';
import { type Member, memberDefaults } from '@quorate/server';
import { expect, test, vi } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

// Virtual time is fast, but the test host may be slow.
vi.setConfig({ testTimeout: 60_000 });

const electionMs = memberDefaults.electionMs;

async function startedCluster(seed: number): Promise<SimCluster> {
  const cluster = new SimCluster({ seed, size: 3, config: memberDefaults });
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.converged(), 30_000);
  return cluster;
}

/** Makes a call and advances virtual time until it completes. */
async function responseOf<T>(cluster: SimCluster, call: (reply: Reply<unknown>) => void): Promise<T> {
  let response: { readonly value: unknown } | undefined;
  call({
    ok: (value) => (response = { value }),
    encoded: (value) => (response = { value }),
    pieces: (value) => (response = { value: Buffer.concat(value) }),
    fail: (value) => (response = { value }),
  });
  await cluster.runUntil('a response', () => response !== undefined, 20_000);
  return response!.value as T;
}

async function grant(cluster: SimCluster, member: Member, ttl: number, keys: readonly string[]): Promise<LeaseId> {
  const bytes = await responseOf<Buffer>(cluster, (reply) =>
    member.leases.grant(LeaseGrantRequest.create({ ttl }), reply),
  );
  const { id } = LeaseGrantResponse.decode(bytes);
  for (const key of keys) {
    const put = PutRequest.create({ key: Buffer.from(key), value: Buffer.from(key), lease: id });
    await responseOf(cluster, (reply) => member.kv.put(put, reply));
  }
  return id;
}

function timeToLive(cluster: SimCluster, member: Member, id: LeaseId): Promise<LeaseTimeToLiveResponse> {
  return responseOf(cluster, (reply) => {
    member.leases
      .timeToLive(LeaseTimeToLiveRequest.create({ id, keys: true }))
      .then(reply.ok, (error: unknown) => reply.fail(error));
  });
}

/** Renews a lease once, on a new stream. */
function renewed(cluster: SimCluster, member: Member, id: LeaseId): Promise<LeaseKeepAliveResponse> {
  return responseOf(cluster, (reply) => {
    let take: (request: LeaseKeepAliveRequest) => void = () => {};
    const requests: ClientStream<LeaseKeepAliveRequest> = {
      onMessage: (fn) => (take = fn),
      onEnd: () => {},
      pause: () => {},
      resume: () => {},
    };
    const stream = { send: reply.ok, fail: reply.fail, onDrain: () => {} };
    const call = { cancelled: false };
    member.leases.keepAlive(requests, call as ServerCall, stream as never);
    take({ id });
  });
}

function followerOf(cluster: SimCluster): SimMember {
  return cluster.members.find((member) => member.running?.leadership.isLeader === false)!;
}

function countOf(member: Member): number {
  return member.state.store.read().range('\0', '\0', { countOnly: true }).count;
}

test('deletes the keys of an expired lease in one revision on every member', async () => {
  const cluster = await startedCluster(1);
  const follower = followerOf(cluster).running!;
  const startMs = cluster.scheduler.nowMs;
  const id = await grant(cluster, follower, 5, ['b', 'a', 'c']);
  expect((await timeToLive(cluster, follower, id)).keys.map(String)).toEqual(['a', 'b', 'c']);
  const before = follower.state.store.currentRevision;
  await cluster.runUntil('the lease to expire', () => countOf(follower) === 0, 8_000);
  expect(cluster.scheduler.nowMs - startMs).toBeGreaterThanOrEqual(5_000);
  await cluster.runUntil('agreement', () => cluster.converged(), 5_000);
  for (const { running } of cluster.members) {
    expect(running!.state.store.currentRevision).toBe(before + 1);
    expect(running!.state.leases.has(id)).toBe(false);
  }
  expect(await timeToLive(cluster, follower, id)).toMatchObject({ id, ttl: -1, grantedTTL: 0 });
});

test('a leader crash neither expires a lease early nor prevents its expiry', async () => {
  const cluster = await startedCluster(2);
  const observer = followerOf(cluster).running!;
  await grant(cluster, observer, 5, ['a']);
  await cluster.run(3_000);
  const killedMs = cluster.scheduler.nowMs;
  cluster.leader()!.crash('process');
  await cluster.runUntil('the lease to expire', () => countOf(observer) === 0, 5_000 + 2 * electionMs + 2_000);
  expect(cluster.scheduler.nowMs - killedMs).toBeGreaterThanOrEqual(5_000);
});

test('a leader that was deposed while paused does not expire leases renewed by its successor', async () => {
  const cluster = await startedCluster(3);
  const sleeper = cluster.leader()!;
  const id = await grant(cluster, sleeper.running!, 10, ['a']);
  sleeper.pause(30_000);
  const others = cluster.members.filter((member) => member !== sleeper);
  await cluster.runUntil('another leader', () => others.some((member) => member.running!.leadership.isLeader), 20_000);
  const successor = others.find((member) => member.running!.leadership.isLeader)!.running!;
  // Keep renewing at the new leader until long after the old one resumes and considers the lease
  // expired.
  for (let i = 0; i < 40; i++) {
    expect(await renewed(cluster, successor, id)).toMatchObject({ id, ttl: 10 });
    await cluster.run(1_000);
  }
  await cluster.runUntil('agreement', () => cluster.converged(), 10_000);
  for (const { running } of cluster.members) expect(countOf(running!)).toBe(1);
});

test.each([
  ['restarts of a single member', 1, 8],
  ['restarts of a single member', 1, 310],
  ['elections', 3, 8],
])(
  'with checkpoints of inherited leases, frequent %s (%i) end only an abandoned lease of %i s',
  async (_name, size, ttl) => {
    const cluster = new SimCluster({ seed: 7, size, config: { ...memberDefaults, checkpointsInheritedLeases: true } });
    cluster.start();
    const leader = async (): Promise<Member> => {
      await cluster.runUntil('a leader', () => cluster.converged(), 30_000);
      return cluster.leader()!.running!;
    };
    const abandoned = await grant(cluster, await leader(), ttl, []);
    const held = await grant(cluster, await leader(), ttl, []);
    const grantedMs = cluster.scheduler.nowMs;
    // The first term does not count, and the others count at least half.
    const termMs = (ttl * 1_000) / 3;
    for (let term = 0; term < 8 && (await leader()).state.leases.has(abandoned); term++) {
      await cluster.run(termMs);
      if (cluster.scheduler.nowMs - grantedMs < ttl * 1_000)
        expect((await leader()).state.leases.has(abandoned)).toBe(true);
      expect(await renewed(cluster, await leader(), held)).toMatchObject({ ttl });
      const host = cluster.leader()!;
      host.crash('process');
      host.start();
    }
    expect((await leader()).state.leases.list()).toEqual([held]);
  },
);
