/** Describes a fleet as its leader sees it, and decides whether it can lose a voter or a zone. */
import { type MemberId, noMember } from '@quorate/base';
import { FleetStatusResponse, type PeerMember, type PeerSeatRequest, ReplicaInfo } from '@quorate/proto';
import { type SeatView, targetOf } from './seat-rules.ts';
import { survivesZoneLoss } from './zone-spread.ts';

/** What a replica reports because it needs an operator. */
export type Findings = Pick<PeerSeatRequest, 'setAside' | 'hasDiverged' | 'secondCluster'>;

/** A member, and whether its vote can be counted on. */
export interface Seat extends Pick<PeerMember, 'isLearner'> {
  readonly isAvailable: boolean;
}

/**
 * Whether the cluster would keep its quorum if any one voter were lost now, with no handover to
 * interrupt.
 */
export function canLoseVoter(members: readonly Seat[], seats: number): boolean {
  const available = members.filter(({ isAvailable }) => isAvailable);
  return !isInHandover(members, seats) && available.length - 1 > members.length / 2;
}

export function isInHandover(members: readonly Pick<Seat, 'isLearner'>[], seats: number): boolean {
  return members.length > seats || members.some(({ isLearner }) => isLearner);
}

/** Whether the voters that keep running are a quorum. Of the leaving ones, only those in `waiting` do. */
export function keepsQuorum({ replicas }: FleetStatusResponse, waiting: readonly MemberId[] = []): boolean {
  const voters = replicas.filter(({ role }) => role === 'voter');
  const staying = voters.filter(
    ({ memberID, isDown, isLeaving }) => !isDown && (!isLeaving || waiting.includes(memberID)),
  );
  return staying.length > voters.length / 2;
}

/** Lists the members. `isSilent` tells which connected ones have stopped reporting. */
export function fleetStatusOf(view: SeatView, isSilent: (id: MemberId) => boolean): FleetStatusResponse {
  const seats = targetOf(view);
  const replicas = view.members.map(({ id, name, peerUrls, isLearner, zone, absentMs, downReason = '', report }) =>
    ReplicaInfo.create({
      name,
      peerURLs: [...peerUrls],
      memberID: id,
      role: isLearner ? 'learner' : 'voter',
      isLeader: id === view.leader,
      isLeaving: report?.leaving === true,
      isDown: absentMs !== undefined || isSilent(id),
      absentMs: absentMs ?? 0,
      zone,
      downReason,
      ...findingsOf(report),
    }),
  );
  const members = replicas.map(({ role, isDown, isLeaving }) => ({
    isLearner: role === 'learner',
    isAvailable: !isDown && !isLeaving,
  }));
  const running = replicas.filter(({ role, isDown }) => role === 'voter' && !isDown);
  const available = running.filter(({ isLeaving }) => !isLeaving);
  return FleetStatusResponse.create({
    seats,
    voters: running.length,
    spares: view.candidates.length,
    handover: isInHandover(members, seats),
    canLoseVoter: canLoseVoter(members, seats),
    replicas,
    zones: new Set(running.flatMap(({ zone }) => zone || [])).size,
    canLoseZone: canLoseVoter(members, seats) && survivesZoneLoss(available, members.length),
  });
}

/** Describes a replica without a seat by its report. */
export function seatlessInfoOf(report: PeerSeatRequest): ReplicaInfo {
  const { replica, leaving } = report;
  const { name, peerUrls: peerURLs, zone } = replica!;
  return ReplicaInfo.create({
    name,
    peerURLs,
    memberID: noMember,
    role: leaving ? 'client' : 'spare',
    isLeaving: leaving,
    zone,
    ...findingsOf(report),
  });
}

function findingsOf({ setAside = 0, hasDiverged = false, secondCluster = '' }: Partial<Findings> = {}): Findings {
  return { setAside, hasDiverged, secondCluster };
}
