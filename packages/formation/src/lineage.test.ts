import { PeerMember } from '@quorate/proto';
import { computeMemberId, epochMarker, epochOf, memberDefaults, nextEpoch, predecessorMarker } from '@quorate/server';
import { expect, test } from 'vitest';
import { standalonePeerUrl } from './formation-config.ts';
import { currentMembers, descendsFrom, type Lineage, type Standing, standingOf } from './lineage.ts';

const membersOf = (ids: readonly bigint[]): PeerMember[] =>
  ids.map((id) => PeerMember.create({ id, incarnation: 10n + id }));

/** Returns the first of `ids`, as a member that lists them all. */
function lineage(ids: readonly bigint[], removedIds: readonly bigint[] = [], epoch = 1): Lineage {
  return { clusterId: 7n, memberId: ids[0]!, incarnation: 10n + ids[0]!, members: membersOf(ids), removedIds, epoch };
}

/** Adds a history whose second term was led by the run `runId`. */
function led(one: Lineage, runId: number): Lineage {
  const runs = [5, runId].map((id, i) => ({ index: 10 * i + 1, term: i + 1, runId: id }));
  return { ...one, history: { runs, lastIndex: 15, commitIndex: 15 } };
}

const original = lineage([1n, 2n, 3n]);
const remover = lineage([2n, 3n, 4n], [1n]);
const recovered = lineage([3n, 4n, 5n], [1n, 2n], 50);
const restoredIds = [1n, 2n, 3n].flatMap((id) => [id, predecessorMarker(7n, id)]);
const restored = lineage([6n, 7n, 8n], restoredIds, 40);
const standaloneId = computeMemberId([standalonePeerUrl], memberDefaults.initialClusterToken);

test.each<[string, Lineage, Lineage, Standing, Standing]>([
  ['two voters', original, lineage([2n, 1n, 3n]), 'peer', 'peer'],
  ['a voter and one that lags a handover', lineage([1n, 2n, 4n], [3n]), lineage([2n, 1n, 3n]), 'peer', 'peer'],
  ['a removed voter and a current one', led(original, 6), led(remover, 6), 'peer', 'outdated'],
  ['a restored voter and one that has removed it', led(original, 7), led(remover, 6), 'successor', 'outdated'],
  ['the same, if that one has no history', led(original, 7), remover, 'peer', 'outdated'],
  ['two forks that list each other', led(original, 7), led(lineage([2n, 1n, 3n]), 6), 'peer', 'peer'],
  ['a lost voter and the survivor', original, recovered, 'successor', 'outdated'],
  ['a voter that the old side has seated', lineage([6n, 7n, 8n], [1n, 2n, 3n]), recovered, 'successor', 'outdated'],
  ['two recoveries', recovered, lineage([1n], [2n, 3n], 60), 'successor', 'outdated'],
  ['a fleet and its restore with the same cluster ID', original, restored, 'successor', 'outdated'],
  ['a restore and a later recovery of its origin', restored, recovered, 'foreign', 'foreign'],
  ['a restore and its own recovery', restored, lineage([7n], [...restoredIds, 6n, 8n], 50), 'successor', 'outdated'],
  ['a voter that replays its log and the survivor', { ...original, members: [] }, recovered, 'successor', 'outdated'],
  ['a fork without epochs', lineage([1n, 2n, 6n], [3n]), { ...recovered, epoch: 1 }, 'foreign', 'foreign'],
  ['a learner that replays the log', { ...lineage([4n], [], 0), members: original.members }, recovered, 'peer', 'peer'],
  ['a sole voter and its grown cluster', lineage([1n]), lineage([2n, 1n, 3n]), 'successor', 'peer'],
  ['a cluster that shrank and a lagging member', lineage([1n], [2n, 3n]), lineage([2n, 1n, 3n]), 'outdated', 'peer'],
  [
    'two stores that began standalone',
    lineage([standaloneId]),
    lineage([4n], [standaloneId], 50),
    'foreign',
    'foreign',
  ],
])('compares %s', (_name, one, other, ...standings) => {
  expect([standingOf(one, other), standingOf(other, one)]).toEqual(standings);
});

test('a replica without data follows the latest recovery that is listed, and never an earlier one', () => {
  const follow = (epoch: number, listed: Lineage[], callers: Lineage[] = []): bigint[] => {
    const found = [...listed, ...callers].map((one) => ({ ...one, isListed: listed.includes(one), leader: 1n }));
    return currentMembers(found, epoch).map(({ memberId }) => memberId);
  };
  expect([follow(0, [original, recovered]), follow(1, [original, recovered]), follow(50, [original])]).toEqual([
    [3n],
    [3n],
    [],
  ]);
  expect([follow(1, [original], [recovered]), follow(0, [], [recovered]), follow(50, [], [recovered])]).toEqual([
    [1n],
    [],
    [3n],
  ]);
  expect(follow(50, [recovered, { ...original, epoch: 0 }])).toEqual([3n]);
});

test('a replica without data does not follow a copy that an earlier version has forced', () => {
  const follow = (leader: bigint, caller: Lineage): bigint[] => {
    const found = [original, caller].map((one) => ({ ...one, isListed: one === original, leader }));
    return currentMembers(found, 1).map(({ memberId }) => memberId);
  };
  const upgradedCopy = lineage([3n], [1n, 2n]);
  expect([follow(2n, lineage([3n], [], 0)), follow(2n, upgradedCopy)]).toEqual([[1n], [1n]]);
  expect(follow(2n, lineage([2n, 1n, 3n]))).toEqual([1n, 2n]);
  // A listed member without a leader may have been replaced.
  expect(follow(0n, lineage([4n, 5n, 6n], [1n, 2n, 3n]))).toEqual([1n, 4n]);
});

test('a leader confirms a replica only if its history has every member that the replica knows', () => {
  const confirms = (leader: Lineage, ids: bigint[], epoch: number): boolean =>
    descendsFrom({ members: membersOf(ids), epoch }, { ...leader, epoch: leader.epoch! }, (id) =>
      leader.removedIds!.includes(id),
    );
  expect(confirms(lineage([4n, 5n, 6n], [1n, 2n, 3n]), [1n, 2n, 3n], 1)).toBe(true);
  expect(confirms(original, [3n, 4n, 5n], 1)).toBe(false);
  expect(confirms(original, [3n], 50)).toBe(false);
  // The survivor of a recovery may have missed the addition of member 6.
  expect([confirms(recovered, [1n, 2n, 6n], 1), confirms(recovered, [6n, 7n, 8n], 1)]).toEqual([true, false]);
});

test('each recovery raises the epoch, even if the clock is wrong', () => {
  const first = nextEpoch(epochOf([5n]), Date.UTC(2030, 0));
  const second = nextEpoch(first, 0);
  expect([epochOf([5n]), epochOf([epochMarker(second), 5n, epochMarker(first)])]).toEqual([1, first + 1]);
  expect(BigInt.asUintN(64, epochMarker(second))).toBe(epochMarker(second));
});
