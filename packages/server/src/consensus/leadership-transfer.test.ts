import { type MemberId, noMember, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { ConfState } from '@quorate/proto';
import { ProgressState, type ProgressView } from '@quorate/raft';
import { describe, expect, test } from 'vitest';
import { leadershipOfFirst } from '../testing/leadership.ts';
import { LeadershipTransfer } from './leadership-transfer.ts';

/** Member 1 in a cluster of voters 1, 2 and 3 and learner 4. All are connected, 3 the longest. */
function setUp(options: { voters?: MemberId[]; second?: Partial<ProgressView>; third?: Partial<ProgressView> } = {}) {
  const { voters = [1n, 2n, 3n], second, third } = options;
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
  /** The last durable index of each member. */
  const matches = new Map<MemberId, number>([2n, 3n, 4n].map((id) => [id, 10]));
  const replicating = { state: ProgressState.replicate, recentActive: true, inflight: 1 };
  const leadershipTransfer = new LeadershipTransfer({
    memberId: 1n,
    clock,
    logger: silentLogger,
    leadership,
    electionMs: 1_000,
    peers: { connectedSinceMs },
    rawNode: {
      confState: () => ConfState.create({ voters: [...voters] }),
      progress: (id) => ({ ...replicating, match: matches.get(id), ...(id === 2n ? second : third) }) as ProgressView,
      propose: () => Boolean(done.push('append')),
      transferLeader: (to) => Boolean(done.push(`transfer to ${to}`)),
      stepDown: () => done.push('step down'),
    },
    node: { call: (fn) => fn() },
  });
  return { clock, connected, matches, leadership, done, leadershipTransfer };
}

test('a stopping leader transfers to the longest-connected voter and waits for it to take over', async () => {
  const { leadership, done, leadershipTransfer } = setUp();
  leadership.changed(1n);
  const handed = leadershipTransfer.toBestCandidate();
  expect(done).toEqual(['transfer to 3']);
  leadership.changed(noMember);
  leadership.changed(3n);
  await handed;
});

test('a stopping leader waits at most two election timeouts, and not at all without a candidate', async () => {
  const { clock, connected, leadership, done, leadershipTransfer } = setUp();
  await leadershipTransfer.toBestCandidate();
  leadership.changed(1n);
  const handed = leadershipTransfer.toBestCandidate();
  await pass(clock, 2_000);
  await handed;
  connected.clear();
  await leadershipTransfer.toBestCandidate();
  expect(done).toEqual(['transfer to 3']);
});

test('a stopping leader tries the next candidate when the first one disconnects', async () => {
  const { clock, connected, leadership, done, leadershipTransfer } = setUp();
  leadership.changed(1n);
  const handed = leadershipTransfer.toBestCandidate();
  connected.delete(3n);
  await pass(clock, 50);
  connected.delete(2n);
  await pass(clock, 50);
  await handed;
  expect(done).toEqual(['transfer to 3', 'transfer to 2']);
});

test('a leader that is halted during a transfer stops polling', async () => {
  const { clock, leadership, leadershipTransfer } = setUp();
  leadership.changed(1n);
  const handed = leadershipTransfer.toBestCandidate();
  const waitFor = leadership.waitFor.bind(leadership);
  let pollCount = 0;
  // Time passes with each poll, so that a busy loop fails the test instead of hanging it.
  leadership.waitFor = (condition, timeoutMs) => {
    pollCount++;
    clock.advance(1);
    return waitFor(condition, timeoutMs);
  };
  leadership.stop();
  await handed;
  expect(pollCount).toBe(0);
});

test('a stopping leader prefers the voter with the longest log', async () => {
  const { leadership, matches, done, leadershipTransfer } = setUp();
  leadership.changed(1n);
  matches.set(2n, 11);
  const handed = leadershipTransfer.toBestCandidate();
  leadership.changed(2n);
  await handed;
  expect(done).toEqual(['transfer to 2']);
});

test('a leader being removed is replaced by the member that received the removal request', async () => {
  const { leadership, done, leadershipTransfer } = setUp();
  leadership.changed(2n);
  const moved = leadershipTransfer.awayFrom(2n);
  expect(done).toEqual(['transfer to 1']);
  leadership.changed(1n);
  await moved;
  await leadershipTransfer.awayFrom(2n);
  expect(done).toHaveLength(1);
});

test('a leader being removed is not replaced by a learner', async () => {
  const { leadership, done, leadershipTransfer } = setUp({ voters: [2n, 3n] });
  leadership.changed(2n);
  await leadershipTransfer.awayFrom(2n);
  expect(done).toEqual([]);
});

describe('a leader with a stalled disk', () => {
  /**
   * Simulates a leader whose disk is stalled for `forMs`. The members in `writes` persist empty
   * entries from `fromMs` until `untilMs`.
   */
  function hanging(options: {
    forMs: number;
    writes: MemberId[];
    fromMs?: number;
    untilMs?: number;
    voters?: MemberId[];
    second?: Partial<ProgressView>;
    third?: Partial<ProgressView>;
  }) {
    const { forMs, writes, fromMs = 0, untilMs = forMs } = options;
    const all = setUp(options);
    all.leadership.changed(1n);
    for (let ms = 600; ms <= forMs; ms += 100) {
      all.leadershipTransfer.onDiskStall(ms);
      if (ms >= fromMs && ms < untilMs) for (const id of writes) all.matches.set(id, 10 + all.done.length);
    }
    return { ...all, did: () => all.done.filter((what) => what !== 'append') };
  }

  test('a leader with a stalled disk transfers after an election timeout if a quorum is writing, and steps down if that fails', () => {
    expect(hanging({ forMs: 1_000, writes: [2n, 3n] }).did()).toEqual([]);
    const { clock, did } = hanging({ forMs: 1_500, writes: [2n, 3n] });
    expect(did()).toEqual(['transfer to 3']);
    clock.advance(1_000);
    expect(did()).toEqual(['transfer to 3', 'step down']);
  });

  test('a leader with a stalled disk does not step down after a successful transfer', () => {
    const { clock, leadership, did } = hanging({ forMs: 1_100, writes: [2n, 3n] });
    leadership.changed(3n);
    clock.advance(1_000);
    expect(did()).toEqual(['transfer to 3']);
  });

  test('a leader with a stalled disk keeps leading when all disks resume together and the others finish first', () => {
    expect(hanging({ forMs: 1_300, writes: [2n, 3n], fromMs: 1_200 }).did()).toEqual([]);
    expect(hanging({ forMs: 1_400, writes: [2n, 3n], fromMs: 1_200 }).did()).toEqual(['transfer to 3']);
  });

  test('counts a voter that it cannot probe after a long stall, but never one that is stalled too', () => {
    for (const second of [{ recentActive: false }, { state: ProgressState.snapshot }, { inflight: 0 }]) {
      expect(hanging({ forMs: 10_000, writes: [3n], second }).did()).toEqual([]);
      expect(hanging({ forMs: 10_500, writes: [3n], second }).did()).toEqual(['transfer to 3']);
      expect(hanging({ forMs: 30_000, writes: [], second }).did()).toEqual([]);
    }
    expect(hanging({ forMs: 30_000, writes: [3n] }).did()).toEqual([]);
    expect(hanging({ forMs: 30_000, writes: [2n], voters: [1n, 2n] }).did()).toEqual([]);
  });

  test('gives up leadership after a long stall if it can probe no voter', () => {
    const unprobed = { second: { state: ProgressState.snapshot }, third: { recentActive: false } };
    expect(hanging({ forMs: 10_000, writes: [], ...unprobed }).did()).toEqual([]);
    const { clock, did } = hanging({ forMs: 10_500, writes: [], ...unprobed });
    clock.advance(1_000);
    expect(did()).toEqual(['transfer to 3', 'step down']);
  });

  test('a leader with a stalled disk keeps leading if no quorum is writing or it is the only voter', () => {
    expect(hanging({ forMs: 9_000, writes: [] }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [3n] }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [2n, 3n], untilMs: 900 }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [2n], voters: [1n, 2n] }).did()).toEqual([]);
    expect(hanging({ forMs: 9_000, writes: [], voters: [1n] }).done).toEqual([]);
  });
});

/** Advances the clock and lets pending promises settle. */
async function pass(clock: ManualClock, durationMs: number): Promise<void> {
  for (let passedMs = 0; passedMs < durationMs; passedMs += 50) {
    clock.advance(50);
    await new Promise((resolve) => setImmediate(resolve));
  }
}
