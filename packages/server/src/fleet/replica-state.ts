/**
 * The state machine of a fleet's replica. docs/internals/fleet.md describes its phases and
 * invariants. `FleetReplica` feeds it events, and performs the I/O that each phase requires.
 */
import { invariant, type MemberId, noMember, unreachable } from '@quorate/base';
import type { BootstrapPeer, PeerMember, PeerSeatRequest, PeerSeatResponse } from '@quorate/proto';
import type { RetiredData } from '../discovery/discovery-file.ts';
import type { SeatedMember } from '../discovery/fleet-host.ts';
import { type KnownCluster, knownMembersOf } from '../discovery/lineage.ts';
import { sharesAddress } from '../discovery/seat-rules.ts';
import type { Replica } from '../replica/replica.ts';

export type Phase =
  /** It recovers its directory, or searches for its cluster. */
  | { readonly at: 'starting' }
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
      /** When the leader last confirmed that the member has its seat. */
      readonly seatedAtMs: number;
    }
  /** A quorum has confirmed that the cluster does not need its data, which is being cleared. */
  | { readonly at: 'retiring'; readonly data: RetiredData };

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
  | { readonly type: 'started'; readonly own: BootstrapPeer; readonly member: SeatedMember }
  | { readonly type: 'published'; readonly published: Replica }
  | ConfirmedReport
  | { readonly type: 'unconfirmed' }
  | { readonly type: 'retired' };

/** A report that the leader has confirmed with a quorum. */
export interface ConfirmedReport {
  readonly type: 'confirmed';
  /** The phase in which the report was sent, which may have ended since. */
  readonly sentIn: Phase;
  readonly response: PeerSeatResponse;
  readonly nowMs: number;
}

export const initialState: ReplicaState = {
  phase: { at: 'starting' },
  cluster: { clusterId: 0n, members: [] },
  isConfirmed: false,
  leader: noMember,
};

/** A removal this soon after a confirmed seat is part of the history that the member followed. */
const handoverMs = 5_000;

/** Returns the state after `event`. */
export function next(state: ReplicaState, event: ReplicaEvent): ReplicaState {
  const { phase } = state;
  switch (event.type) {
    case 'found': {
      invariant(phase.at === 'starting' || phase.at === 'seatless', 'a replica with data ran discovery', {});
      const seatless = { at: 'seatless', own: event.own, isRecorded: false, isListed: false } as const;
      const cluster = state.isConfirmed ? state.cluster : event.cluster;
      return { ...state, cluster, phase: phase.at === 'seatless' ? phase : seatless };
    }
    case 'recorded':
      return phase.at === 'seatless' ? { ...state, phase: { ...phase, isRecorded: true } } : state;
    case 'started': {
      const { own, member } = event;
      const cluster = { ...state.cluster, clusterId: member.identity.clusterId };
      const seatedAtMs = Number.NEGATIVE_INFINITY;
      return { ...state, cluster, phase: { at: 'member', own, member, published: undefined, seatedAtMs } };
    }
    case 'published':
      return phase.at === 'member' ? { ...state, phase: { ...phase, published: event.published } } : state;
    case 'confirmed': {
      const { leader, members } = event.response;
      const cluster = { ...state.cluster, members: knownMembersOf(members) };
      return { phase: afterConfirmation(state, event), cluster, isConfirmed: true, leader };
    }
    case 'unconfirmed':
      return { ...state, leader: noMember };
    case 'retired':
      invariant(phase.at === 'retiring', 'a replica cleared its data without a confirmation', {});
      return { ...state, phase: { at: 'starting' } };
    default:
      return unreachable(event);
  }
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
  return phase.at === 'starting' || (phase.at === 'seatless' && !phase.isListed);
}

function afterConfirmation({ phase }: ReplicaState, { sentIn, response, nowMs }: ConfirmedReport): Phase {
  const seat = seatIn(phase, response.members);
  if (phase.at === 'seatless' && sentIn.at === 'seatless' && sentIn.own === phase.own) {
    return { ...phase, isListed: seat !== undefined };
  }
  if (phase.at !== 'member' || memberIn(sentIn) !== phase.member) return phase;
  if (seat?.id === phase.member.identity.memberId) return { ...phase, seatedAtMs: nowMs };
  return { at: 'retiring', data: nowMs - phase.seatedAtMs < handoverMs ? 'delete' : 'keep' };
}
