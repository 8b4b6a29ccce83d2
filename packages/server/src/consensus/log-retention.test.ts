import { type MemberId, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { beforeEach, expect, test } from 'vitest';
import { LogRetention } from './log-retention.ts';

let clock: ManualClock;
let matches: Map<MemberId, number>;
let isLeader: boolean;
let firstIndex: number;
let lastIndex: number;
let warnings: string[];
let kept: LogRetention;
beforeEach(() => {
  clock = new ManualClock();
  matches = new Map([
    [2n, 1_000],
    [3n, 1_000],
  ]);
  isLeader = true;
  firstIndex = 101;
  lastIndex = 1_000;
  warnings = [];
  kept = new LogRetention({
    clock,
    logger: { ...silentLogger, warn: (text) => void warnings.push(text) },
    isLeader: () => isLeader,
    members: () => [2n, 3n],
    matchOf: (id) => (isLeader ? matches.get(id) : undefined),
    firstIndex: () => firstIndex,
    lastIndex: () => lastIndex,
  });
});

/** Bytes from `index` to the end of what a compaction would drop. */
const bytesFrom = (index: number): number => 1_000 - index;
const sizes = { bytesFrom, diskBytesFrom: bytesFrom };

function pass(seconds: number, entriesPerSecond = 0): void {
  for (let i = 0; i < seconds; i++) {
    clock.advance(1_000);
    lastIndex += entriesPerSecond;
    kept.tick();
  }
}

test('counts an index as replicated only if every member has it, or the leader says so', () => {
  matches.set(2n, 420);
  expect(kept.lastReplicated).toBe(420);
  // It needs a snapshot, and then the entries that follow.
  matches.set(2n, 50);
  expect(kept.lastReplicated).toBe(50);
  matches.delete(2n);
  expect(kept.lastReplicated).toBe(0);
  isLeader = false;
  expect(kept.lastReplicated).toBe(0);
  kept.neededFrom(700);
  expect(kept.lastReplicated).toBe(699);
  pass(31);
  expect(kept.lastReplicated).toBe(0);
});

test("retains the log from a lagging member's match index, and all of it for a member that has not responded", () => {
  matches.set(2n, 420);
  matches.set(3n, 0);
  expect(kept.lastUnneeded).toBe(100);
  matches.set(3n, 900);
  expect(kept.lastUnneeded).toBe(420);
  pass(3_600, 100);
  expect([kept.lastUnneeded, warnings]).toEqual([420, []]);
  matches.set(2n, lastIndex);
  expect(kept.lastUnneeded).toBe(900);
});

test('retains nothing for a removed member or one whose entries are already compacted', () => {
  matches.set(2n, 99);
  expect(kept.lastUnneeded).toBe(1_000);
  matches.set(2n, 100);
  expect(kept.lastUnneeded).toBe(100);
  kept.keep(2n, 500);
  matches.delete(2n);
  pass(1);
  firstIndex = 700;
  expect(kept.lastUnneeded).toBe(699);
});

test('retains the log from the snapshot index until the recipient catches up, however large it grows', () => {
  matches.set(2n, 10);
  kept.keep(2n, 500);
  pass(30, 3_000);
  kept.bound(sizes, { diskBudgetBytes: 600, unreachableBytes: 0 });
  expect([kept.lastUnneeded, warnings]).toEqual([500, []]);
  kept.arrived(2n);
  matches.set(2n, 800);
  pass(1, 3_000);
  kept.bound(sizes, { diskBudgetBytes: 600, unreachableBytes: 0 });
  expect([kept.lastUnneeded, warnings]).toEqual([800, []]);
  // Under steady writes, a follower is always slightly behind the end of the log.
  matches.set(2n, lastIndex);
  pass(1, 3_000);
  matches.set(2n, 900);
  kept.bound(sizes, { diskBudgetBytes: 600, unreachableBytes: 0 });
  expect([kept.lastUnneeded, warnings.length]).toEqual([1_000, 1]);
});

test('treats a member that stalls after receiving a snapshot like any unreachable member', () => {
  kept.keep(2n, 500);
  kept.arrived(2n);
  matches.set(2n, 500);
  pass(31, 100);
  kept.bound(sizes, { diskBudgetBytes: 600, unreachableBytes: 0 });
  expect([kept.lastUnneeded, warnings]).toEqual([500, []]);
  pass(1, 100);
  kept.bound(sizes, { diskBudgetBytes: 600, unreachableBytes: 0 });
  expect([kept.lastUnneeded, warnings.length]).toEqual([1_000, 1]);
});

test('limits retention by disk space, and by snapshot size for members not receiving one', () => {
  matches.set(2n, 299);
  kept.keep(3n, 199);
  matches.set(3n, 50);
  kept.bound(sizes, { diskBudgetBytes: 800, unreachableBytes: 700 });
  expect([kept.lastUnneeded, warnings]).toEqual([199, []]);
  kept.bound(sizes, { diskBudgetBytes: 799, unreachableBytes: 700 });
  expect([kept.lastUnneeded, warnings.length]).toEqual([299, 1]);
  kept.bound(sizes, { diskBudgetBytes: 799, unreachableBytes: 699 });
  expect([kept.lastUnneeded, warnings.length]).toEqual([Number.POSITIVE_INFINITY, 2]);
  // Retention does not resume until the member makes progress.
  kept.bound(sizes, { diskBudgetBytes: 799, unreachableBytes: 699 });
  matches.set(2n, 350);
  expect([kept.lastUnneeded, warnings.length]).toEqual([350, 2]);
});

test('followers retain what the leader requests until the request expires', () => {
  isLeader = false;
  expect(kept.lastUnneeded).toBe(Number.POSITIVE_INFINITY);
  kept.neededFrom(421);
  pass(30);
  expect(kept.lastUnneeded).toBe(420);
  pass(1);
  expect(kept.lastUnneeded).toBe(Number.POSITIVE_INFINITY);
  kept.neededFrom(421);
  firstIndex = 422;
  expect(kept.lastUnneeded).toBe(Number.POSITIVE_INFINITY);
});

test('a follower limits retention to its own free disk space', () => {
  isLeader = false;
  kept.neededFrom(421);
  kept.bound(sizes, { diskBudgetBytes: 579, unreachableBytes: 0 });
  expect(kept.lastUnneeded).toBe(420);
  kept.bound(sizes, { diskBudgetBytes: 578, unreachableBytes: 0 });
  expect(kept.lastUnneeded).toBe(Number.POSITIVE_INFINITY);
});

test.each(['leader', 'follower'])('a %s counts the unneeded start of a file against its disk space', (role) => {
  isLeader = role === 'leader';
  matches.set(2n, 900);
  kept.neededFrom(901);
  const inOneFile = { bytesFrom, diskBytesFrom: (index: number) => (index < 1_000 ? 800 : 0) };
  kept.bound(inOneFile, { diskBudgetBytes: 800, unreachableBytes: 100 });
  expect(kept.lastUnneeded).toBe(900);
  kept.bound(inOneFile, { diskBudgetBytes: 799, unreachableBytes: 100 });
  expect(kept.lastUnneeded).toBeGreaterThanOrEqual(1_000);
});

test("the retained index survives a leader change and is carried in the next leader's heartbeats", () => {
  matches.set(2n, 420);
  expect(kept.firstNeeded).toBe(0);
  kept.tick();
  expect(kept.firstNeeded).toBe(421);
  isLeader = false;
  pass(1);
  expect(kept.lastUnneeded).toBe(420);
  kept.neededFrom(301);
  isLeader = true;
  expect(kept.firstNeeded).toBe(301);
});

test('stops retaining for members whose spilled entries were lost', () => {
  matches.set(2n, 420);
  kept.tick();
  kept.lost(421);
  expect([kept.lastUnneeded, warnings.length]).toEqual([1_000, 1]);
  isLeader = false;
  expect(kept.lastUnneeded).toBe(Number.POSITIVE_INFINITY);
});
