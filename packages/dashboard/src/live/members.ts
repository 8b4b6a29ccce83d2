/** The status of each cluster member, as seen by the member that serves the dashboard. */
import { idText, type Member } from '../api/messages.ts';
import { marked } from '../text/visible.ts';
import { isFleet, type Snapshot } from './snapshot.ts';

export interface MemberStatus {
  /** The member ID in hex, as kvctl prints it. */
  readonly id: string;
  readonly member: Member;
  /** The name to display, with control characters marked. */
  readonly name: string;
  /** True for the member that serves the dashboard. */
  readonly isOwn: boolean;
  readonly role: 'leader' | 'follower' | 'learner' | 'unknown';
  readonly isConnected: boolean;
  /** True for a fleet's new learner until it connects. The leader replaces one that never does. */
  readonly isJoining: boolean;
  /** Raft entries that the member had not yet applied when it was last probed. */
  readonly lag: number | undefined;
  /** Bytes in use in its database when it was last probed. */
  readonly usedBytes: number | undefined;
  readonly version: string | undefined;
  /** Mean round-trip time in seconds. */
  readonly roundTrip: number | undefined;
  /** Seconds by which its clock is ahead of the serving member's. */
  readonly clockAhead: number | undefined;
}

const roundTrip = 'etcd_network_peer_round_trip_time_seconds';

export function memberStatuses(snapshot: Snapshot): readonly MemberStatus[] {
  return snapshot.members
    .map((member) => memberStatus(member, snapshot))
    .toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
}

/** Returns the display name of the member that serves the dashboard. */
export function ownName(members: readonly MemberStatus[]): string {
  return members.find(({ isOwn }) => isOwn)?.name ?? 'this member';
}

/**
 * Returns the quorum size, the number of voters, and the reachable voters including this member.
 */
export function votesOf(members: readonly MemberStatus[]): { needed: number; all: number; reached: number } {
  const voters = members.filter(({ member }) => member.isLearner !== true);
  return {
    all: voters.length,
    needed: Math.floor(voters.length / 2) + 1,
    reached: voters.filter(({ isConnected }) => isConnected).length,
  };
}

/** Checks whether a voting member has a leader and reaches a quorum. A leader outlasts its quorum by seconds. */
export function hasQuorum({ status }: Snapshot, members: readonly MemberStatus[]): boolean {
  const { needed, reached } = votesOf(members);
  return idText(status.leader) !== '0' && reached >= needed;
}

function memberStatus(member: Member, snapshot: Snapshot): MemberStatus {
  const { status, metrics } = snapshot;
  const id = idText(member.ID);
  const isOwn = member.ID === status.header.member_id;
  const to = { To: id };
  const isConnected = isOwn || metrics.value('etcd_network_active_peers', { Remote: id }) === 1;
  const peerMetric = (name: string): number | undefined => (isConnected ? metrics.value(name, to) : undefined);
  const trips = peerMetric(`${roundTrip}_count`) ?? 0;
  return {
    id,
    member,
    name: marked(member.name || member.peerURLs?.join() || id),
    isOwn,
    role: member.isLearner ? 'learner' : roleOf(member, status.leader, isConnected),
    isConnected,
    isJoining: !isConnected && member.isLearner === true && isFleet(snapshot),
    lag: isOwn
      ? Number(status.raftIndex ?? 0) - Number(status.raftAppliedIndex ?? 0)
      : peerMetric('quorate_peer_behind_entries'),
    // A peer reports 0 until it serves clients.
    usedBytes: isOwn ? Number(status.dbSizeInUse ?? 0) : peerMetric('quorate_peer_store_in_use_bytes') || undefined,
    version: isOwn
      ? metrics.all('quorate_version')[0]?.labels['version']
      : metrics.all('quorate_peer_version', to).find(({ value }) => value === 1)?.labels['version'],
    roundTrip: trips === 0 ? undefined : peerMetric(`${roundTrip}_sum`)! / trips,
    clockAhead: peerMetric('quorate_peer_clock_ahead_seconds'),
  };
}

function roleOf({ ID }: Member, leader: string | undefined, isConnected: boolean): MemberStatus['role'] {
  if (ID === leader) return 'leader';
  return isConnected ? 'follower' : 'unknown';
}
