import { type MemberId, noMember, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { ConfState } from '@quorate/proto';
import type { ProgressView } from '@quorate/raft';
import { describe, expect, test } from 'vitest';
import { leadershipOfFirst } from '../testing/leadership.ts';
import { LeadershipTransfer } from './leadership-transfer.ts';

/** Member 1 of voters 1, 2 and 3, and learner 4, which all are connected; 3 for longest. */
function setUp({ voters = [1n, 2n, 3n] }: { voters?: readonly MemberId[] } = {}) {
  const clock = new ManualClock();
  clock.advance(10_000);
  const connected = new Map<MemberId, number>([
    [2n, 900],
    [3n, 500],
    [4n, 100],
  ]);
  const connectedSinceMs = (id: MemberId): number | undefined => connected.get(id);
  const leadership = leadershipOfFirst(clock, connectedSinceMs);
  const done: string[] = [];
  /** The last index on the disk of each member. */
  const matches = new Map<MemberId, number>([2n, 3n, 4n].map((id) => [id, 10]));
  const leadershipTransfer = new LeadershipTransfer({
    memberId: 1n,
    clock,
    logger: silentLogger,
    leadership,
    electionMs: 1_000,
    peers: { connectedSinceMs },
    rawNode: {
      confState: () => ConfState.create({ voters: [...voters] }),
      progress: (id) => ({ match: matches.get(id) }) as ProgressView,
      propose: () => Boolean(done.push('append')),
      transferLeader: (to) => Boolean(done.push(`transfer to ${to}`)),
      stepDown: () => done.push('step down'),
    },
    node: { call: (fn) => fn() },
  });
  return { clock, connected, matches, leadership, done, leadershipTransfer };
}

test('a member that stops gives leadership to the voter connected longest, and waits for it to lead', async () => {
  const { leadership, done, leadershipTransfer } = setUp();
  leadership.changed(1n);
  const handed = leadershipTransfer.toAnyone();
  expect(done).toEqual(['transfer to 3']);
  leadership.changed(noMember);
  leadership.changed(3n);
  await handed;
});

test('a member that stops waits for two election time-outs at most, and for nobody when there is nobody', async () => {
  const { clock, connected, leadership, done, leadershipTransfer } = setUp();
  await leadershipTransfer.toAnyone();
  leadership.changed(1n);
  const handed = leadershipTransfer.toAnyone();
  await pass(clock, 2_000);
  await handed;
  connected.clear();
  await leadershipTransfer.toAnyone();
  expect(done).toEqual(['transfer to 3']);
});

test('a member that stops waits for nobody who stops as well', async () => {
  const { clock, connected, leadership, done, leadershipTransfer } = setUp();
  leadership.changed(1n);
  const handed = leadershipTransfer.toAnyone();
  connected.delete(3n);
  await pass(clock, 50);
  connected.delete(2n);
  await pass(clock, 50);
  await handed;
  expect(done).toEqual(['transfer to 3', 'transfer to 2']);
});

test('a member that stops prefers the voter that has most of the log', async () => {
  const { leadership, matches, done, leadershipTransfer } = setUp();
  leadership.changed(1n);
  matches.set(2n, 11);
  const handed = leadershipTransfer.toAnyone();
  leadership.changed(2n);
  await handed;
  expect(done).toEqual(['transfer to 2']);
});

test('a leader that is to be removed is succeeded by the member that was asked to remove it', async () => {
  const { leadership, done, leadershipTransfer } = setUp();
  leadership.changed(2n);
  const moved = leadershipTransfer.awayFrom(2n);
  expect(done).toEqual(['transfer to 1']);
  leadership.changed(1n);
  await moved;
  await leadershipTransfer.awayFrom(2n);
  expect(done).toHaveLength(1);
});

test('a leader that is to be removed is not succeeded by a learner', async () => {
  const { leadership, done, leadershipTransfer } = setUp({ voters: [2n, 3n] });
  leadership.changed(2n);
  await leadershipTransfer.awayFrom(2n);
  expect(done).toEqual([]);
});

describe('a leader whose disk hangs', () => {
  /**
   * One that leads, and whose disk has hung for `forMs` by now; the disks of `writes` take an empty
   * entry from `fromMs` until `untilMs`.
   */
  function hanging(options: {
    forMs: number;
    writes: MemberId[];
    fromMs?: number;
    untilMs?: number;
    voters?: MemberId[];
  }) {
    const { forMs, writes, fromMs = 0, untilMs = forMs, voters } = options;
    const all = setUp(voters === undefined ? {} : { voters });
    all.leadership.changed(1n);
    for (let ms = 600; ms <= forMs; ms += 100) {
      all.leadershipTransfer.onDiskStall(ms);
      if (ms >= fromMs && ms < untilMs) for (const id of writes) all.matches.set(id, 10 + all.done.length);
    }
    return { ...all, did: () => all.done.filter((what) => what !== 'append') };
  }

  test('a leader whose disk hangs hands over after an election time-out when a majority writes without it, and steps down when that does not work', () => {
    expect(hanging({ forMs: 1_000, writes: [2n, 3n] }).did()).toEqual([]);
    const { clock, did } = hanging({ forMs: 1_500, writes: [2n, 3n] });
    expect(did()).toEqual(['transfer to 3']);
    clock.advance(1_000);
    expect(did()).toEqual(['transfer to 3', 'step down']);
  });

  test('a leader whose disk hangs does not step down once another leads', () => {
    const { clock, leadership, did } = hanging({ forMs: 1_100, writes: [2n, 3n] });
    leadership.changed(3n);
    clock.advance(1_000);
    expect(did()).toEqual(['transfer to 3']);
  });

  test('a leader whose disk hangs stays what it is when all disks go on at once, and the others are done first', () => {
    expect(hanging({ forMs: 1_300, writes: [2n, 3n], fromMs: 1_200 }).did()).toEqual([]);
    expect(hanging({ forMs: 1_400, writes: [2n, 3n], fromMs: 1_200 }).did()).toEqual(['transfer to 3']);
  });

  test('a leader whose disk hangs stays what it is while no majority does better, or when it is alone', () => {
    expect(hanging({ forMs: 9_000, writes: [] }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [3n] }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [2n, 3n], untilMs: 900 }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [2n], voters: [1n, 2n] }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [], voters: [1n] }).done).toEqual([]);
  });
});

/** Time passes, and promises that can settle meanwhile do so. */
async function pass(clock: ManualClock, durationMs: number): Promise<void> {
  for (let passedMs = 0; passedMs < durationMs; passedMs += 50) {
    clock.advance(50);
    await new Promise((resolve) => setImmediate(resolve));
  }
}
