import type { MemberId } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { LeaseTimeToLiveRequest, PeerLeaseResponse } from '@quorate/proto';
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
    state: () => ({ store: { currentRevision: 1 } }) as never,
    live: { isStalled: false },
    electionMs: 1_000,
    timeout: new RequestTimeout(clock, 7_000, Number.POSITIVE_INFINITY),
    ...({} as { keeper: never; writes: never }),
  });
  return { clock, leadership, leases, asked };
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
