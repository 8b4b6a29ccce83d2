import type { MemberId } from '@quorate/base';
import { ManualClock, settled } from '@quorate/base/testing';
import { type KvError, type LeaseKeepAliveRequest, LeaseTimeToLiveRequest, PeerLeaseResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
import { RequestTimeout } from '../consensus/request-timeout.ts';
import { HeaderSource } from '../consensus/response-header.ts';
import { leadershipOfFirst } from '../testing/leadership.ts';
import { openAccess } from '../testing/open-access.ts';
import { LeaseServer } from './lease-server.ts';

/** Follower 1, with a record of the members that it queried. Only member 3 responds. */
function setUp() {
  const clock = new ManualClock();
  const leadership = leadershipOfFirst(clock, () => 0);
  const asked: MemberId[] = [];
  const live = { isStalled: false };
  const leases = new LeaseServer({
    clock,
    random: { bytes: (length: number) => Buffer.alloc(length, 1) } as never,
    headers: new HeaderSource(1n, 1n),
    leadership,
    peers: {
      forwardLease: (to) => {
        asked.push(to);
        if (to !== 3n) return new Promise<PeerLeaseResponse>(() => {});
        return Promise.resolve(PeerLeaseResponse.create({ found: true, ttl: 5, grantedTTL: 5 }));
      },
    },
    access: openAccess,
    state: () => ({ store: { currentRevision: 1 }, leases: { has: () => true, ttlOf: () => 6 } }) as never,
    live,
    electionMs: 1_000,
    timeout: new RequestTimeout(clock, 7_000, Number.POSITIVE_INFINITY),
    ...({} as { keeper: never; writes: never; time: never; deadlineNotices: never }),
  });
  return { clock, leadership, leases, live, asked };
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

test('a stalled follower fails an open keep-alive stream after a third of the TTL, and forwards nothing', async () => {
  const { clock, leadership, leases, live, asked } = setUp();
  leadership.changed(3n);
  let send!: (request: LeaseKeepAliveRequest) => void;
  let failure: KvError | undefined;
  const requests = { onMessage: (fn: typeof send) => (send = fn), onEnd() {}, pause() {}, resume() {} };
  leases.keepAlive(requests, {} as never, { onDrain() {}, fail: (error: KvError) => (failure = error) } as never);
  live.isStalled = true;
  const startedMs = clock.nowMs();
  send({ id: 7n });
  for (await settled(); failure === undefined; await settled()) clock.advance(50);
  expect([failure.code, clock.nowMs() - startedMs, asked]).toEqual(['timeout', 2_000, []]);
});
