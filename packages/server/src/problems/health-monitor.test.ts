import { noMember, Problems, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Member } from '@quorate/proto';
import { expect, test } from 'vitest';
import { HealthMonitor } from './health-monitor.ts';

const latency = { writes: 0, slow: 0, longestMs: 0, tookMs: 0 };
const idle = { count: 0, busiest: undefined };

test('reports cluster problems for as long as they last', () => {
  const clock = new ManualClock();
  const problems = new Problems({ clock, logger: silentLogger });
  let leader = 1n;
  let members = [1n, 2n, 3n].map((id) => Member.create({ id, name: `m${id}` }));
  const outages = new Map<bigint, string>();
  const watch = new HealthMonitor({
    memberId: 1n,
    clock,
    meter: silentMeter,
    problems,
    peers: {
      connectedSinceMs: (id) => (outages.has(id) ? undefined : 0),
      conditionOf: (id) => ({ outage: outages.get(id) ?? '', clockAheadMs: id === 3n ? 5_000 : 0 }),
    },
    leader: () => leader,
    members: () => members,
    wal: { latency: { recent: () => latency }, syncStartedAtMs: undefined } as never,
    watches: idle,
    leases: idle,
    tickMs: 100,
  });
  const messagesAfter = (seconds: number): string[] => {
    for (let i = 0; i < 10 * seconds; i++) {
      clock.advance(100);
      watch.tick();
    }
    return problems.current.map(({ message, facts }) => `${message}: ${facts?.['unreachable'] ?? facts?.['member']}`);
  };
  const clocksDiffer = 'the clock of another member differs from that of this host: m3';
  expect(messagesAfter(1)).toEqual([clocksDiffer]);
  outages.set(3n, 'refused');
  expect(messagesAfter(1)).toEqual([clocksDiffer, 'members cannot be reached: m3 (refused)']);
  expect(messagesAfter(60)).toEqual(['members cannot be reached: m3 (refused)']);
  outages.set(2n, 'refused');
  leader = noMember;
  expect(messagesAfter(10)).toEqual([
    'no leader, so writes are blocked: this member cannot reach a quorum: m2 (refused), m3 (refused)',
    'members cannot be reached: m2 (refused), m3 (refused)',
  ]);
  outages.delete(2n);
  leader = 2n;
  members = members.slice(0, 2);
  expect(messagesAfter(1)).toEqual([]);
});

test('attributes slow writes to the disk only if the process was not stalled', () => {
  const clock = new ManualClock();
  const problems = new Problems({ clock, logger: silentLogger });
  const slow = { writes: 60, slow: 0, longestMs: 300, tookMs: 4_000 };
  const watch = new HealthMonitor({
    memberId: 1n,
    clock,
    meter: silentMeter,
    problems,
    peers: { connectedSinceMs: () => 0 },
    leader: () => 1n,
    members: () => [Member.create({ id: 1n, name: 'm1' })],
    wal: { latency: { recent: () => slow }, syncStartedAtMs: undefined } as never,
    watches: idle,
    leases: idle,
    tickMs: 100,
  });
  const tick = (count: number, everyMs: number): string[] => {
    for (let i = 0; i < count; i++) {
      clock.advance(everyMs);
      watch.tick();
    }
    return problems.current.map(({ message }) => message);
  };
  expect(tick(10, 200)).toEqual([]);
  slow.slow = 12;
  expect(tick(1_150, 100)).toEqual([]);
  // Two minutes after the last delay.
  const isSlow = 'the WAL disk is slow, which delays every write';
  expect(tick(100, 100)).toEqual([isSlow]);
  // There is no evidence yet that the disk has recovered.
  expect(tick(10, 200)).toEqual([isSlow]);
  slow.slow = 0;
  expect(tick(10, 100)).toEqual([]);
});
