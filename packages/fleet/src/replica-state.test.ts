import { BootstrapPeer, PeerMember, PeerSeatResponse } from '@quorate/proto';
import { StartError } from '@quorate/server';
import { expect, test } from 'vitest';
import { initialState, knownCluster, next, type ReplicaState } from './replica-state.ts';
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

function responseListing(ids: bigint[]): PeerSeatResponse {
  return PeerSeatResponse.create({ leader: 2n, members: membersOf(ids), epoch: 1, confirmed: true });
}

function confirm(state: ReplicaState, ids: bigint[], sentIn = state.phase): ReplicaState {
  return next(state, { type: 'confirmed', sentIn, response: responseListing(ids) });
}

const fault = { kind: 'unusable', error: new StartError('corrupt') } as const;

test('a member retires only for a response to its own report that does not list it', () => {
  const running = started();
  expect(confirm(running, [1n, 2n, 3n]).phase).toBe(running.phase);
  expect(confirm(running, [2n, 3n], initialState.phase).phase).toBe(running.phase);
  expect(confirm(running, [2n, 3n]).phase).toEqual({ at: 'retiring', release: responseListing([2n, 3n]) });
});

test('a report that was sent while a faulty member ran does not release its data', () => {
  const running = started();
  const retiring = next(running, { type: 'faulted', fault });
  expect(confirm(retiring, [1n, 2n, 3n], running.phase)).toBe(retiring);
  expect(() => next(retiring, { type: 'retired' })).toThrow('without a release');
  const released = next(retiring, { type: 'released', clusterId: 7n, response: responseListing([1n, 2n, 3n]) });
  expect(next(released, { type: 'retired' }).phase).toEqual({ at: 'starting' });
});

test('remembers a fault that occurs while a released member stops', () => {
  expect(next(confirm(started(), [2n, 3n]), { type: 'faulted', fault }).phase).toMatchObject({ fault });
});

test('remembers a fault that occurs before the member has finished starting', () => {
  const retiring = next(initialState, { type: 'faulted', fault });
  const member = { identity } as SeatedMember;
  expect(next(retiring, { type: 'started', own, member, seat }).phase).toEqual({ at: 'retiring', fault });
});

test('a learner that restarts while it replays the log remembers the cluster that seated it', () => {
  const recorded = { ...seat, epoch: 50, members: membersOf([1n, 3n]) };
  const replaying = PeerSeatResponse.create({ members: membersOf([2n, 3n, 4n]) });
  expect(knownCluster(started(replaying, recorded))).toEqual({ clusterId: 7n, epoch: 50, members: recorded.members });
});
