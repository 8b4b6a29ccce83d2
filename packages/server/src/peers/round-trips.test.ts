import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { RoundTrips, roundTripEveryMs } from './round-trips.ts';

interface PeerOptions {
  readonly connected: boolean;
  readonly respondsAfterMs?: number;
  /** How far the peer's clock is ahead. */
  readonly aheadMs?: number;
}

function peer(clock: ManualClock, options: PeerOptions) {
  const seconds: number[] = [];
  const asked: number[] = [];
  const ping = (): Promise<number> => {
    asked.push(clock.nowMs());
    const { respondsAfterMs, aheadMs = 0 } = options;
    if (respondsAfterMs === undefined) return Promise.reject(new Error('no response'));
    const theirMs = clock.wallMs() + aheadMs;
    return new Promise((resolve) => void clock.after(respondsAfterMs, () => resolve(theirMs)));
  };
  const roundTrip = { observe: (value: number): void => void seconds.push(value) };
  const connectedSinceMs = options.connected ? 0 : undefined;
  return { seconds, asked, connectedSinceMs, roundTrip, ping, clockAheadMs: undefined as number | undefined };
}

test('pings every connected peer periodically and records the round-trip time', async () => {
  const clock = new ManualClock();
  const [near, far, away] = [
    peer(clock, { connected: true, respondsAfterMs: 2 }),
    peer(clock, { connected: true, respondsAfterMs: 150 }),
    peer(clock, { connected: false, respondsAfterMs: 1 }),
  ];
  const roundTrips = new RoundTrips(clock, () => [near, far, away]);
  roundTrips.start();
  for (let i = 0; i < 2; i++) {
    for (const ms of [roundTripEveryMs - 200, 2, 148, 50]) {
      clock.advance(ms);
      await Promise.resolve();
    }
  }
  clock.advance(150);
  await Promise.resolve();
  expect([near.asked.length, far.asked.length, away.asked.length]).toEqual([2, 2, 0]);
  expect(near.seconds[0]).toBeGreaterThanOrEqual(0.002);
  expect(far.seconds).toHaveLength(2);
  expect(far.seconds[0]).toBeGreaterThanOrEqual(0.15);
});

test.each([
  { aheadMs: 3_600_000, atLeastMs: 3_599_900 },
  { aheadMs: -3_600_000, atLeastMs: -3_600_000 },
  { aheadMs: 50, atLeastMs: 0 },
  { aheadMs: -50, atLeastMs: -50 },
])('measures a clock offset of $aheadMs ms, minus what the round trip can explain', async ({ aheadMs, atLeastMs }) => {
  const clock = new ManualClock();
  const other = peer(clock, { connected: true, respondsAfterMs: 100, aheadMs });
  const roundTrips = new RoundTrips(clock, () => [other]);
  roundTrips.start();
  clock.advance(roundTripEveryMs + 100);
  await Promise.resolve();
  expect(other.clockAheadMs).toBe(atLeastMs);
  roundTrips.stop();
});

test('records nothing for a failed ping, and stops pinging after stop()', async () => {
  const clock = new ManualClock();
  const silent = peer(clock, { connected: true });
  const roundTrips = new RoundTrips(clock, () => [silent]);
  roundTrips.start();
  clock.advance(roundTripEveryMs);
  await Promise.resolve();
  roundTrips.stop();
  clock.advance(10 * roundTripEveryMs);
  expect(silent.asked).toHaveLength(1);
  expect(silent.seconds).toEqual([]);
});
