import { BootstrapPeer, PeerMember, PeerSeatResponse } from '@quorate/proto';
import { type FaultKind, StartError } from '@quorate/server';
import { expect, test } from 'vitest';
import { initialState, knownCluster, next, type Phase, type ReplicaState } from './replica-state.ts';
import type { SeatedMember } from './seated-member.ts';

const identity = { clusterId: 7n, memberId: 1n, incarnation: 11n };
const own = BootstrapPeer.create({ incarnation: identity.incarnation });
const membersOf = (ids: readonly bigint[]): PeerMember[] =>
  ids.map((id) => PeerMember.create({ id, incarnation: 10n + id }));
const seat = { ...identity, epoch: 1, members: membersOf([1n, 2n, 3n]) };

function started(view = PeerSeatResponse.create(seat), recorded = seat): ReplicaState {
  const member = { identity, view: () => view } as SeatedMember;
  return next(initialState, { type: 'started', own, member, seat: recorded });
}

function confirm(
  state: ReplicaState,
  ids: bigint[],
  { epoch = 1, nowMs = 0, sentIn = state.phase } = {},
): ReplicaState {
  const response = PeerSeatResponse.create({ leader: 2n, members: membersOf(ids), epoch, confirmed: true });
  return next(state, { type: 'confirmed', sentIn, response, nowMs });
}

function halting(kind: FaultKind): ReplicaState {
  return next(confirm(started(), [1n, 2n, 3n]), { type: 'faulted', fault: { kind, error: new StartError(kind) } });
}

test('deletes data only after a handover in its own epoch', () => {
  const seated = confirm(started(), [1n, 2n, 3n]);
  const removals = [{ nowMs: 4_999 }, { nowMs: 5_000 }, { nowMs: 0, epoch: 50 }];
  expect(removals.map((removal) => confirm(seated, [2n, 3n], removal).phase)).toEqual(
    ['delete', 'keep', 'superseded'].map((data) => ({ at: 'retiring', data })),
  );
});

test('sets bad data aside only for a report that was sent after its member had stopped', () => {
  const stopping = halting('corrupt');
  const quarantined = next(stopping, { type: 'halted', seat });
  const earlier: Phase[] = [started().phase, stopping.phase];
  for (const sentIn of earlier) {
    expect(confirm(stopping, [1n, 2n, 3n], { sentIn })).toBe(stopping);
    expect(confirm(quarantined, [1n, 2n, 3n], { sentIn })).toBe(quarantined);
  }
  expect(confirm(quarantined, [1n, 2n, 3n]).phase).toEqual({ at: 'retiring', data: 'keep' });
  expect(confirm(quarantined, [3n], { epoch: 50 }).phase).toEqual({ at: 'retiring', data: 'superseded' });
  expect(() => next(quarantined, { type: 'retired' })).toThrow('without a confirmation');
});

test('a superseded replica reports only to the successor', () => {
  const successor = { epoch: 50, members: membersOf([3n, 4n]) };
  const quarantined = next(halting('superseded'), { type: 'halted', seat: { ...seat, ...successor } });
  expect(knownCluster(quarantined)).toEqual({ clusterId: 7n, ...successor });
});

test('a learner that restarts while it replays the log remembers the cluster that seated it', () => {
  const recorded = { ...seat, epoch: 50, members: membersOf([1n, 3n]) };
  const replaying = PeerSeatResponse.create({ members: membersOf([2n, 3n, 4n]) });
  expect(knownCluster(started(replaying, recorded))).toEqual({ clusterId: 7n, epoch: 50, members: recorded.members });
});
