import { type Logger, noMember, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { leadershipOfFirst } from '../testing/leadership.ts';

/** Records info-level log lines. */
function recorder(lines: string[]): Logger {
  return { ...silentLogger, info: (message, fields) => lines.push(`${message} ${fields?.['leader']}`) };
}

function setUp() {
  const clock = new ManualClock();
  const connected = new Map<bigint, number>();
  const lines: string[] = [];
  const leadership = leadershipOfFirst(clock, (peer) => connected.get(peer), recorder(lines));
  return { clock, connected, leadership, lines };
}

test('attributes a timeout to leader failure if the request started just before an election', () => {
  const { clock, leadership } = setUp();
  clock.advance(10_000);
  const startedMs = clock.nowMs();
  clock.advance(1_500);
  leadership.changed(1n);
  expect(leadership.timeoutError(startedMs).code).toBe('timeoutLeaderFail');
});

test('attributes a timeout to connection loss if the leader was not connected throughout the request', () => {
  const { clock, connected, leadership } = setUp();
  leadership.changed(2n);
  clock.advance(10_000);
  const startedMs = clock.nowMs();
  expect(leadership.timeoutError(startedMs).code).toBe('timeoutConnectionLost');
  connected.set(2n, startedMs + 1);
  expect(leadership.timeoutError(startedMs).code).toBe('timeoutConnectionLost');
  connected.set(2n, startedMs - 1);
  expect(leadership.timeoutError(startedMs).code).toBe('timeout');
});

test('attributes a leaderless timeout to leader failure, or to connection loss if the leader was already gone', () => {
  const { clock, leadership } = setUp();
  leadership.changed(2n);
  clock.advance(5_000);
  const startedMs = clock.nowMs();
  clock.advance(10);
  leadership.changed(noMember);
  expect(leadership.timeoutError(startedMs).code).toBe('timeoutLeaderFail');
  clock.advance(10);
  expect(leadership.timeoutError(clock.nowMs()).code).toBe('timeoutConnectionLost');
});

test('reports when the leader was lost', () => {
  const { clock, leadership } = setUp();
  expect(leadership.leaderlessSinceMs).toBe(Number.NEGATIVE_INFINITY);
  leadership.changed(2n);
  expect(leadership.leaderlessSinceMs).toBeUndefined();
  clock.advance(500);
  leadership.changed(noMember);
  clock.advance(500);
  expect(leadership.leaderlessSinceMs).toBe(clock.nowMs() - 500);
});

test('waitFor resolves on a matching leader change or on timeout', async () => {
  const { clock, leadership } = setUp();
  const moved = leadership.waitFor((leader) => leader === 3n, 1_000);
  leadership.changed(2n);
  leadership.changed(3n);
  expect(await moved).toBe(true);
  const never = leadership.waitFor((leader) => leader === 9n, 1_000);
  clock.advance(1_000);
  expect(await never).toBe(false);
});

test('logs each election and leader loss once', () => {
  const { leadership, lines } = setUp();
  leadership.changed(1n);
  leadership.changed(1n);
  leadership.changed(noMember);
  leadership.changed(noMember);
  leadership.changed(0xabn);
  expect(lines).toEqual(['elected leader 1', 'lost leader 1', 'elected leader ab']);
});
