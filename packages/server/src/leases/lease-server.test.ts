import { type LeaseId, type MemberId, SeededRandom } from '@quorate/base';
import { ManualClock, settled } from '@quorate/base/testing';
import { deadlineOf } from '@quorate/lease';
import { type KvError, type LeaseKeepAliveRequest, LeaseTimeToLiveRequest, PeerLeaseResponse } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { RequestTimeout } from '../consensus/request-timeout.ts';
import { HeaderSource } from '../consensus/response-header.ts';
import type { LeaseQuery } from '../peers/peer-transport.ts';
import { leadershipOfFirst } from '../testing/leadership.ts';
import { openAccess } from '../testing/open-access.ts';
import { LeaseIds, LeaseServer } from './lease-server.ts';

/** Follower 1, with a record of the members that it queried. Only member 3 responds, and reports a stall only if it `isStalled`. */
function setUp() {
  const clock = new ManualClock();
  const leadership = leadershipOfFirst(clock, () => 0);
  const asked: MemberId[] = [];
  const queries: LeaseQuery[] = [];
  const leader = { isStalled: false };
  const live = { isStalled: false };
  const leases = new LeaseServer({
    clock,
    random: { bytes: (length: number) => Buffer.alloc(length, 1) } as never,
    headers: new HeaderSource(1n, 1n),
    leadership,
    peers: {
      forwardLease: (to, query) => {
        asked.push(to);
        queries.push(query);
        if (to !== 3n) return new Promise<PeerLeaseResponse>(() => {});
        return Promise.resolve(PeerLeaseResponse.create({ found: true, ttl: 5, grantedTTL: 5, ...leader }));
      },
    },
    access: openAccess,
    state: () => ({ store: { currentRevision: 1 }, leases: { has: () => true, ttlOf: () => 6 } }) as never,
    live,
    electionMs: 1_000,
    timeout: new RequestTimeout(clock, 7_000, Number.POSITIVE_INFINITY),
    ...({} as { keeper: never; writes: never; time: never; deadlineNotices: never }),
  });
  return { clock, leadership, leases, live, leader, asked, queries };
}

test('retries a request to a hung leader as soon as a new leader is elected', async () => {
  const { clock, leadership, leases, asked } = setUp();
  leadership.changed(2n);
  const asking = leases.timeToLive(LeaseTimeToLiveRequest.create({ id: 7n }));
  expect(asked).toEqual([]);
  await Promise.resolve();
  leadership.changed(0n);
  leadership.changed(3n);
  await new Promise((resolve) => setImmediate(resolve));
  clock.advance(50);
  expect((await asking).ttl).toBe(5);
  expect(asked).toEqual([2n, 3n]);
});

/** Renews a lease of 6 s on a stalled follower, and resolves with the outcome and the time that it took. */
async function renewDuringStall({ isNewStream = false, isLeaderStalled = false }) {
  const { clock, leadership, leases, live, leader, queries } = setUp();
  leadership.changed(3n);
  leader.isStalled = isLeaderStalled;
  let send!: (request: LeaseKeepAliveRequest) => void;
  let outcome: string | number | undefined;
  const requests = { onMessage: (fn: typeof send) => (send = fn), onEnd() {}, pause() {}, resume() {} };
  const stream = {
    onDrain() {},
    send: ({ ttl }: { ttl: number }) => (outcome = ttl),
    fail: (error: KvError) => (outcome = error.code),
  };
  live.isStalled = isNewStream;
  leases.keepAlive(requests, {} as never, stream as never);
  live.isStalled = true;
  const startedMs = clock.nowMs();
  send({ id: 7n });
  for (await settled(); outcome === undefined; await settled()) clock.advance(50);
  // A healthy leader would obey `renew`.
  expect(new Set(queries.map(({ renew, renewIfStalled }) => `${renew} ${renewIfStalled}`))).toEqual(
    new Set(['false true']),
  );
  return [outcome, clock.nowMs() - startedMs];
}

test('a stalled follower fails an open keep-alive stream after a third of the TTL, and renews nothing', async () => {
  expect(await renewDuringStall({})).toEqual(['timeout', 2_000]);
});

test('a stalled follower fails a new keep-alive stream at its first renewal', async () => {
  expect(await renewDuringStall({ isNewStream: true })).toEqual(['timeout', 0]);
});

test.each([false, true])('a stalled follower renews through a stalled leader (new stream: %s)', async (isNewStream) => {
  expect(await renewDuringStall({ isNewStream, isLeaderStalled: true })).toEqual([5, 0]);
});

describe('LeaseIds', () => {
  const wallMs = 1_800_000_000_000;
  const grantCount = 20_000;

  test('pending grants of one second get distinct IDs with the same deadline', () => {
    const ids = new LeaseIds(new SeededRandom(1));
    const grants = Array.from({ length: grantCount }, () => ids.withDeadline(new Set(), 10, wallMs));
    expect(new Set(grants.map(({ id }) => id)).size).toBe(grantCount);
    expect(new Set(grants.map(({ id, ttl }) => deadlineOf(id, ttl)))).toEqual(new Set([wallMs + 10_000]));
    expect(grants.map(({ ttl }) => ttl).filter((ttl) => ttl === 10)).toHaveLength(4_096);
  });

  test('grants keep their deadline when other members have used the IDs of their second', () => {
    const members = [1, 2, 3, 4, 5].map((seed) => new LeaseIds(new SeededRandom(seed)));
    const leases = new Set<LeaseId>();
    const deadlines = new Set<number | undefined>();
    for (let i = 0; i < grantCount; i++) {
      const { id, ttl } = members[i % members.length]!.withDeadline(leases, 10, wallMs);
      leases.add(id);
      deadlines.add(deadlineOf(id, ttl));
    }
    expect([leases.size, deadlines]).toEqual([grantCount, new Set([wallMs + 10_000])]);
  });
});
