import { silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { KvError } from '@quorate/proto';
import { expect, test } from 'vitest';
import { hedgeMs, ReadIndex } from './read-index.ts';
import { RequestTimeout } from './request-timeout.ts';

function setUp(clock = new ManualClock()) {
  const state = { applied: 10, hasLeader: true, unhedgedRound: 0 };
  const hedged: number[] = [];
  const contexts: Buffer[] = [];
  const reads = new ReadIndex({
    memberId: 7n,
    clock,
    meter: silentMeter,
    timeout: new RequestTimeout(clock, 7_000, Number.POSITIVE_INFINITY),
    node: { wake: () => {} },
    rawNode: {
      readIndex: (context) => {
        if (state.hasLeader) contexts.push(context);
        return state.hasLeader;
      },
      get unhedgedRound() {
        return state.unhedgedRound;
      },
      hedgeRead: (round) => void hedged.push(round),
    },
    leadership: { timeoutError: () => new KvError('timeout') },
    state: {
      get appliedIndex() {
        return state.applied;
      },
    },
  });
  return { clock, state, contexts, hedged, reads };
}

type Outcome = KvError | undefined | 'waiting';

function read(reads: ReadIndex): { outcome: Outcome } {
  const result: { outcome: Outcome } = { outcome: 'waiting' };
  reads.confirm((error) => {
    result.outcome = error;
  });
  return result;
}

test('linearizable reads from one turn share a round and run once its index is applied', () => {
  const { state, contexts, reads } = setUp();
  const [a, b] = [read(reads), read(reads)];
  reads.turn();
  expect(contexts).toHaveLength(1);
  reads.onReadState(contexts[0]!, 12);
  expect([a.outcome, b.outcome]).toEqual(['waiting', 'waiting']);
  state.applied = 12;
  reads.onApplied(12);
  expect([a.outcome, b.outcome]).toEqual([undefined, undefined]);
});

test('an eager read runs once leadership is confirmed, and learns whether the member is lagging', () => {
  const { state, contexts, reads } = setUp();
  const said: unknown[] = [];
  for (const isEager of [true, false]) {
    reads.confirm((error, isLagging) => void said.push([isEager, error, isLagging]), isEager);
  }
  reads.turn();
  reads.onReadState(contexts[0]!, 12);
  expect(said).toEqual([[true, undefined, true]]);
  state.applied = 12;
  reads.onApplied(12);
  reads.confirm((error, isLagging) => void said.push([true, error, isLagging]), true);
  reads.turn();
  reads.onReadState(contexts[1]!, 12);
  expect(said.slice(1)).toEqual([
    [false, undefined, false],
    [true, undefined, false],
  ]);
});

test('linearizable reads never join a round that started before they arrived', () => {
  const { contexts, reads } = setUp();
  const early = read(reads);
  reads.turn();
  const late = read(reads);
  reads.onReadState(contexts[0]!, 5);
  expect(early.outcome).toBeUndefined();
  expect(late.outcome).toBe('waiting');
  reads.turn();
  reads.onReadState(contexts[1]!, 5);
  expect(late.outcome).toBeUndefined();
});

test('linearizable reads are confirmed by the first response to any attempt', () => {
  const { clock, contexts, reads } = setUp();
  const early = read(reads);
  reads.turn();
  clock.advance(500);
  reads.tick();
  const late = read(reads);
  reads.turn();
  // One retry for the first read, and a new round for the read that arrived since.
  expect(new Set(contexts.map(String)).size).toBe(3);
  reads.onReadState(contexts[0]!, 5);
  expect([early.outcome, late.outcome]).toEqual([undefined, 'waiting']);
  reads.onReadState(contexts[1]!, 5);
  expect(late.outcome).toBe('waiting');
  reads.onReadState(contexts[2]!, 5);
  expect(late.outcome).toBeUndefined();
});

test('linearizable reads succeed when responses take longer than the retry interval', () => {
  const { clock, contexts, reads } = setUp();
  const result = read(reads);
  for (let ms = 0; ms < 2_000; ms += 100) {
    reads.turn();
    clock.advance(100);
    reads.tick();
  }
  expect(contexts).toHaveLength(4);
  reads.onReadState(contexts[1]!, 5);
  expect(result.outcome).toBeUndefined();
});

test('linearizable reads time out without a response and are then no longer retried', () => {
  const { clock, contexts, reads } = setUp();
  const result = read(reads);
  reads.turn();
  clock.advance(7_000);
  reads.tick();
  reads.turn();
  expect(result.outcome).toEqual(new KvError('timeout'));
  expect(contexts).toHaveLength(1);
});

test('linearizable reads ignore contexts of other members', () => {
  const { contexts, reads } = setUp();
  const result = read(reads);
  reads.turn();
  const foreign = Buffer.from(contexts[0]!);
  foreign.writeBigUInt64BE(8n, 0);
  reads.onReadState(foreign, 5);
  expect(result.outcome).toBe('waiting');
});

test('linearizable reads wait for a leader and restart when it changes', () => {
  const { state, contexts, reads } = setUp();
  state.hasLeader = false;
  const result = read(reads);
  reads.turn();
  state.hasLeader = true;
  reads.onLeaderChange();
  reads.turn();
  reads.onLeaderChange();
  reads.turn();
  expect(contexts).toHaveLength(2);
  reads.onReadState(contexts[1]!, 1);
  expect(result.outcome).toBeUndefined();
});

test('linearizable reads time out at any stage', () => {
  const { clock, state, contexts, reads } = setUp();
  const confirmed = read(reads);
  reads.turn();
  reads.onReadState(contexts[0]!, 99);
  state.hasLeader = false;
  const leaderless = read(reads);
  reads.turn();
  clock.advance(7_000);
  reads.tick();
  expect(confirmed.outcome).toEqual(new KvError('timeout'));
  expect(leaderless.outcome).toEqual(new KvError('timeout'));
});

test('linearizable reads that are waiting for apply survive a tick', () => {
  const { clock, contexts, reads } = setUp();
  const [early, late] = [read(reads), read(reads)];
  reads.turn();
  reads.onReadState(contexts[0]!, 12);
  clock.advance(100);
  reads.tick();
  reads.onApplied(12);
  expect([early.outcome, late.outcome]).toEqual([undefined, undefined]);
});

test('linearizable reads run in index order as entries are applied', () => {
  const { contexts, reads } = setUp();
  const high = read(reads);
  reads.turn();
  const low = read(reads);
  reads.turn();
  reads.onReadState(contexts[0]!, 30);
  reads.onReadState(contexts[1]!, 20);
  reads.onApplied(25);
  expect([high.outcome, low.outcome]).toEqual(['waiting', undefined]);
  reads.onApplied(30);
  expect(high.outcome).toBeUndefined();
});

test('linearizable reads fail when the member stops', () => {
  const { reads } = setUp();
  const waiting = read(reads);
  reads.stop(new KvError('stopped'));
  expect(waiting.outcome).toEqual(new KvError('stopped'));
  expect(read(reads).outcome).toEqual(new KvError('stopped'));
});

test('linearizable reads are not confirmed by responses from before a restart', () => {
  const former = setUp();
  read(former.reads);
  former.reads.turn();
  former.clock.advance(1);
  const { reads } = setUp(former.clock);
  const later = read(reads);
  reads.turn();
  reads.onReadState(former.contexts[0]!, 5);
  expect(later.outcome).toBe('waiting');
});

test('a leader hedges each watched round once its time is up, and then watches the newest one', () => {
  const { clock, state, hedged, reads } = setUp();
  const turnAfter = (ms: number, unhedgedRound: number): number[] => {
    clock.advance(ms);
    state.unhedgedRound = unhedgedRound;
    reads.turn();
    return hedged.splice(0);
  };
  const turns = [
    turnAfter(0, 3),
    turnAfter(hedgeMs - 1, 4),
    turnAfter(1, 5),
    turnAfter(hedgeMs, 0),
    turnAfter(hedgeMs, 0),
  ];
  expect(turns).toEqual([[], [], [3], [5], []]);
});
