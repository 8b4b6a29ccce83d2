/**
 * The state machine of a fleet's replica. docs/internals/fleet.md describes its phases and
 * invariants. `FleetReplica` feeds it events, and performs the I/O that each phase requires.
 */
import { invariant, type MemberId, noMember, unreachable } from '@quorate/base';
import { type KnownCluster, knownMembersOf } from '@quorate/formation';
import type { BootstrapPeer, PeerMember, PeerSeatRequest, PeerSeatResponse } from '@quorate/proto';
import { type DataFault, unknownEpoch } from '@quorate/server';
import type { Replica } from './replica.ts';
import { sharesAddress } from './seat-rules.ts';
import type { SeatedMember } from './seated-member.ts';

export type Phase =
  /** It recovers its directory, or searches for its cluster. After a rebuild, it still has its seat. */
  | { readonly at: 'starting'; readonly keepsSeat?: true }
  /** It has no data, and reports to the cluster that it has found. */
  | {
      readonly at: 'seatless';
      readonly own: BootstrapPeer;
      /** Whether the directory names the cluster, so that it cannot start another one. */
      readonly isRecorded: boolean;
      /** Whether the leader has assigned it a member ID, whose member may still be starting. */
      readonly isListed: boolean;
    }
  /** It runs a learner or a voter. */
  | {
      readonly at: 'member';
      readonly own: BootstrapPeer;
      readonly member: SeatedMember;
      /** The member's calls, once it is published. */
      readonly published: Replica | undefined;
    }
  /** Its member stops, and its data is cleared. It has a fault, a release, or both. */
  | {
      readonly at: 'retiring';
      readonly fault?: DataFault;
      /** A confirmed response, which shows that a quorum can do without the member. */
      readonly release?: PeerSeatResponse;
    };

export interface ReplicaState {
  readonly phase: Phase;
  /** The cluster that it reports to. The ID is 0n until it has found one. */
  readonly cluster: KnownCluster;
  /** Whether a leader has confirmed a report of this process, and so `cluster`. */
  readonly isConfirmed: boolean;
  /** The leader that confirmed the last report, if any did. */
  readonly leader: MemberId;
}

export type ReplicaEvent =
  | { readonly type: 'found'; readonly own: BootstrapPeer; readonly cluster: KnownCluster }
  | { readonly type: 'recorded' }
  /** `seat` is what the member's directory says about its cluster. */
  | {
      readonly type: 'started';
      readonly own: BootstrapPeer;
      readonly member: SeatedMember;
      readonly seat: KnownCluster | undefined;
    }
  | { readonly type: 'published'; readonly published: Replica }
  | ConfirmedReport
  | { readonly type: 'unconfirmed' }
  | { readonly type: 'faulted'; readonly fault: DataFault }
  /** The member has stopped, and the next one rebuilds the corrupt store from the log. */
  | { readonly type: 'rebuilding' }
  /** The leader of `clusterId` has confirmed a report that was sent after the faulty member had stopped. */
  | { readonly type: 'released'; readonly clusterId: bigint; readonly response: PeerSeatResponse }
  | { readonly type: 'retired' };

/** A report that the leader has confirmed with a quorum. */
export interface ConfirmedReport {
  readonly type: 'confirmed';
  /** The phase in which the report was sent, which may have ended since. */
  readonly sentIn: Phase;
  readonly response: PeerSeatResponse;
}

export const initialState: ReplicaState = {
  phase: { at: 'starting' },
  cluster: { clusterId: 0n, epoch: unknownEpoch, members: [] },
  isConfirmed: false,
  leader: noMember,
};

/** Returns the state after `event`. */
export function next(state: ReplicaState, event: ReplicaEvent): ReplicaState {
  const { phase } = state;
  switch (event.type) {
    case 'found': {
      invariant(phase.at === 'starting' || phase.at === 'seatless', 'a replica with data ran discovery', {});
      const seatless = { at: 'seatless', own: event.own, isRecorded: false, isListed: false } as const;
      const cluster = state.isConfirmed ? state.cluster : event.cluster;
      return { ...state, cluster, phase: phase.at === 'seatless' && phase.own === event.own ? phase : seatless };
    }
    case 'recorded':
      return phase.at === 'seatless' ? { ...state, phase: { ...phase, isRecorded: true } } : state;
    case 'started': {
      if (phase.at === 'retiring') return state;
      const { own, member, seat } = event;
      const { epoch, members } = state.isConfirmed ? state.cluster : (seat ?? state.cluster);
      const cluster = { clusterId: member.identity.clusterId, epoch, members };
      return { ...state, cluster, phase: { at: 'member', own, member, published: undefined } };
    }
    case 'published':
      return phase.at === 'member' ? { ...state, phase: { ...phase, published: event.published } } : state;
    case 'confirmed':
      if (phase.at === 'retiring') return state;
      return { ...confirmedBy(event.response, state.cluster), phase: afterConfirmation(phase, event) };
    case 'unconfirmed':
      return { ...state, leader: noMember };
    case 'faulted':
      if (phase.at === 'retiring') return { ...state, phase: { fault: event.fault, ...phase } };
      return { ...state, phase: { at: 'retiring', fault: event.fault }, leader: noMember };
    case 'rebuilding':
      invariant(phase.at === 'retiring', 'a replica rebuilt its store without a fault', {});
      return { ...state, phase: { at: 'starting', keepsSeat: true } };
    case 'released': {
      invariant(phase.at === 'retiring', 'a replica was released while it used its data', {});
      const { clusterId, response } = event;
      return { ...confirmedBy(response, { ...state.cluster, clusterId }), phase: { ...phase, release: response } };
    }
    case 'retired':
      invariant(
        phase.at === 'retiring' && phase.release !== undefined,
        'a replica cleared its data without a release',
        {},
      );
      return { ...state, phase: { at: 'starting' } };
    default:
      return unreachable(event);
  }
}

/** Returns the cluster that a leader must continue in order to confirm the replica's reports. */
export function knownCluster({ phase, cluster, isConfirmed }: ReplicaState): KnownCluster {
  if (phase.at !== 'member') return cluster;
  const { members, epoch } = phase.member.view();
  // The list of a learner that is still catching up is older than the one that it was seated with.
  const isOwnListBest =
    !isConfirmed && ((epoch !== unknownEpoch && members.length > 0) || cluster.members.length === 0);
  return {
    ...cluster,
    epoch: Math.max(epoch, cluster.epoch),
    members: isOwnListBest ? knownMembersOf(members) : cluster.members,
  };
}

/** Returns the member that runs in `phase`, if any. */
export function memberIn(phase: Phase): SeatedMember | undefined {
  return phase.at === 'member' ? phase.member : undefined;
}

/** Returns the replica's own member if it is a voter that can serve calls. */
export function voterIn(phase: Phase): Replica | undefined {
  return phase.at === 'member' && phase.member.isVoter ? phase.published : undefined;
}

/** Returns the identity under which the replica reports in `phase`. */
export function identityIn(phase: Phase): Pick<PeerSeatRequest, 'replica' | 'memberId'> {
  const replica = phase.at === 'seatless' || phase.at === 'member' ? phase.own : undefined;
  return { replica, memberId: memberIn(phase)?.identity.memberId ?? noMember };
}

/** Returns the entry of `members` that belongs to the replica in `phase`, if any. */
export function seatIn(phase: Phase, members: readonly PeerMember[]): PeerMember | undefined {
  const { replica, memberId } = identityIn(phase);
  if (replica === undefined) return undefined;
  return members.find((member) => {
    // A member that was added manually is not bound to an incarnation until it has published it.
    if (member.incarnation === 0n) return member.id === memberId;
    // A copy of this directory at another address has the same incarnation.
    return member.incarnation === replica.incarnation && (memberId !== noMember || sharesAddress(member, replica));
  });
}

/** Whether the replica has no seat, and no leader could give it one without another report. */
export function holdsNoSeat(phase: Phase): boolean {
  return (phase.at === 'starting' && !phase.keepsSeat) || (phase.at === 'seatless' && !phase.isListed);
}

function confirmedBy({ leader, members, epoch }: PeerSeatResponse, known: KnownCluster): Omit<ReplicaState, 'phase'> {
  const cluster = { ...known, epoch: Math.max(epoch, known.epoch), members: knownMembersOf(members) };
  return { cluster, isConfirmed: true, leader };
}

function afterConfirmation(phase: Phase, { sentIn, response }: ConfirmedReport): Phase {
  const seat = seatIn(phase, response.members);
  if (phase.at === 'seatless' && sentIn.at === 'seatless' && sentIn.own === phase.own) {
    return { ...phase, isListed: seat !== undefined };
  }
  if (phase.at !== 'member' || memberIn(sentIn) !== phase.member) return phase;
  return seat?.id === phase.member.identity.memberId ? phase : { at: 'retiring', release: response };
}
