/**
 * Tells whether two members belong to the same cluster, and to the same history of it. The cluster
 * ID alone does not: a forced recovery keeps it, and all stores that started as a standalone member
 * have the same one. docs/internals/fleet.md explains the rules.
 */
import { formatId, noMember } from '@quorate/base';
import { PeerMember } from '@quorate/proto';
import {
  areForked,
  computeMemberId,
  firstEpoch,
  hasReachedEpoch,
  isEarlierEpoch,
  memberDefaults,
  type PeerIdentity,
  type PeerInfo,
  predecessorMarker,
  servedEpochOf,
  unknownEpoch,
} from '@quorate/server';
import { standalonePeerUrl } from './formation-config.ts';

/** A member, and the member list as it knows it. */
export interface Lineage extends PeerIdentity, Pick<PeerInfo, 'epoch' | 'removedIds' | 'history'> {
  readonly members: readonly Pick<PeerMember, 'id' | 'peerUrls' | 'isLearner' | 'incarnation'>[];
  /** Whether it is a recovery or a restore that has not served yet. Only a member itself knows that. */
  readonly isRecoveryPending?: boolean;
}

/** What a replica of a fleet knows about its cluster. */
export interface KnownCluster {
  readonly clusterId: bigint;
  readonly epoch: number;
  /** The last known members, which tell the cluster from another one with the same ID. */
  readonly members: readonly PeerMember[];
}

/** What another member is to this one. */
export type Standing =
  /** It belongs to the same cluster. If their histories have forked, a leader's prevails when they meet. */
  | 'peer'
  /** It belongs to another cluster, or to a fork of which neither side is known to be newer. */
  | 'foreign'
  /** It was removed, or its cluster was superseded by this one. */
  | 'outdated'
  /** It belongs to a later forced recovery, or its cluster has gone on without this member's history. */
  | 'successor';

const standaloneMemberId = computeMemberId([standalonePeerUrl], memberDefaults.initialClusterToken);

export const foreignMemberMessage = 'found a member of another cluster at a peer address';

/** Whether `other` is a member of another cluster than `own`. */
export function isForeign(own: Lineage, other: Lineage): boolean {
  if (other.clusterId !== own.clusterId) return true;
  const [ours, theirs] = [incarnationsOf(own), incarnationsOf(other)];
  if ([...ours].some(([id, incarnation]) => (theirs.get(id) ?? incarnation) !== incarnation)) return true;
  if (isUnknownTo(own, other) || isUnknownTo(other, own)) return true;
  if (isOvertakenRestore(own, other) || isOvertakenRestore(other, own)) return true;
  return (hasRemoved(own, other.memberId) || hasRemoved(other, own.memberId)) && !areRelated(own, other);
}

export function standingOf(own: Lineage, other: Lineage): Standing {
  if (isForeign(own, other)) return 'foreign';
  if (!areRelated(own, other)) return 'peer';
  const { epoch: ours = unknownEpoch } = own;
  const { epoch: theirs = unknownEpoch } = other;
  if (isEarlierEpoch(theirs, ours)) return 'outdated';
  if (isEarlierEpoch(ours, theirs)) return 'successor';
  const isBehind = other.members.some(({ id }) => hasRemoved(own, id));
  if (hasRemoved(other, own.memberId)) {
    if (isBehind) return 'foreign';
    // Without a fork, this member's vote may be needed until a quorum knows of the removal.
    return isSoleVoter(own) || areForked(own.history, other.history) ? 'successor' : 'peer';
  }
  if (hasRemoved(own, other.memberId)) return 'outdated';
  // A member that reports no epoch may belong to the cluster that this one was forced out of.
  const isComparable = !isBehind && (theirs !== unknownEpoch || ours === firstEpoch);
  const hasOtherVoter = other.members.some(({ id, isLearner }) => !isLearner && id !== own.memberId);
  // Promoting that voter would have needed this one's vote.
  return isComparable && isSoleVoter(own) && hasOtherVoter ? 'successor' : 'peer';
}

/**
 * Selects the members that a replica without usable data may follow, given that its cluster has
 * reached `epoch`. A member at an address that is not listed may be a forced copy, so it can neither
 * raise the epoch nor disqualify another member.
 */
export function currentMembers<Found extends Lineage & { readonly isListed: boolean; readonly leader: bigint }>(
  found: readonly Found[],
  epoch: number,
): Found[] {
  const listed = found.filter(({ isListed }) => isListed);
  return found.filter((member) => {
    const { epoch: theirs = unknownEpoch } = member;
    if (isEarlierEpoch(theirs, epoch) || listed.some((one) => standingOf(one, member) === 'outdated')) return false;
    if (member.isListed) return true;
    // Stored data that 0.11.0 or earlier has forced has no higher epoch, but it lacks the other members.
    const serving = listed.filter(
      (one) => one.leader !== noMember && (one.epoch ?? unknownEpoch) >= theirs && !isForeign(one, member),
    );
    // A member that is still catching up does not list itself, and does not know its epoch.
    const listsAll = [member, ...serving].every(({ memberId }) => member.members.some(({ id }) => id === memberId));
    return listsAll && hasReachedEpoch(epoch, theirs);
  });
}

/** Returns the members that are bound to an incarnation, which identifies them in all clusters. */
export function knownMembersOf(members: readonly PeerMember[]): PeerMember[] {
  return members
    .filter(({ incarnation }) => incarnation !== 0n)
    .map(({ id, incarnation, name, peerUrls, isLearner }) =>
      PeerMember.create({ id, incarnation, name, peerUrls, isLearner }),
    );
}

/** Whether two records of a cluster say the same. */
export function isSameCluster(one: KnownCluster, other: KnownCluster): boolean {
  const textOf = ({ clusterId, epoch, members }: KnownCluster): string =>
    [clusterId, epoch, ...members.flatMap(({ id, name, peerUrls, isLearner }) => [id, name, peerUrls, isLearner])].join(
      ' ',
    );
  return textOf(one) === textOf(other);
}

/** Whether `cluster` continues the `known` one, even if all of its members were replaced. */
export function descendsFrom(
  known: Omit<KnownCluster, 'clusterId'>,
  cluster: Pick<Lineage, 'members'> & { readonly epoch: number },
  wasRemoved: (id: bigint) => boolean,
): boolean {
  const remaining = known.members.filter(({ id, incarnation }) =>
    cluster.members.some((member) => member.id === id && member.incarnation === incarnation),
  );
  const removed = known.members.filter(({ id }) => wasRemoved(id));
  if (known.epoch > cluster.epoch) return false;
  if (remaining.length + removed.length === known.members.length) return true;
  if (known.epoch === cluster.epoch) return false;
  // The survivor of a forced recovery may never have heard of the newest members.
  return remaining.length > 0 || (known.epoch !== unknownEpoch && removed.some(({ id }) => id !== standaloneMemberId));
}

/** Whether `other` is a separate cluster that was restored from a backup of `own`, after the last recovery of `own`. */
export function isRestoreOf(other: Lineage, own: Lineage): boolean {
  const isLater = isEarlierEpoch(own.epoch ?? unknownEpoch, other.epoch ?? unknownEpoch);
  return isLater && hasPredecessor(other, own) && isForeign(own, other);
}

/** Whether `other` was superseded even before the latest recovery of `own`, by one that has served. */
export function wasSupersededBefore(own: Lineage, other: Lineage): boolean {
  return !isForeign(own, other) && isEarlierEpoch(other.epoch ?? unknownEpoch, servedEpochOf(own.removedIds));
}

/** Whether the member is the only voter, and so needs no other member to serve. */
export function isSoleVoter({ memberId, members }: Lineage): boolean {
  const voters = members.filter(({ isLearner }) => !isLearner);
  return voters.length === 1 && voters[0]!.id === memberId;
}

/** Whether the member has only ever run without a cluster. */
export function isStandalone(own: Lineage): boolean {
  return isSoleVoter(own) && own.members.length === 1 && own.members[0]!.peerUrls.join() === standalonePeerUrl;
}

/** Whether the member's cluster serves calls, or will as soon as that member has started. */
export function canServe(member: Lineage & { readonly leader: bigint }): boolean {
  return member.leader !== noMember || isSoleVoter(member);
}

export function describeMember({ url, clusterId }: Lineage & { readonly url: string }): string {
  return `${url} (cluster ${formatId(clusterId)})`;
}

/** A standalone member has never had a peer, so its own cluster could not have removed it. */
function isUnknownTo(one: Lineage, { members }: Lineage): boolean {
  return isStandalone(one) && members.length > 0 && !members.some(({ id }) => id === one.memberId);
}

/**
 * Whether `restore` has recorded that its backup came from the cluster of `origin`. Member IDs alone do not show that,
 * because those of the initial members derive from their addresses.
 */
function hasPredecessor(restore: Lineage, origin: Lineage): boolean {
  const known = [origin.memberId, ...origin.members.map(({ id }) => id), ...(origin.removedIds ?? [])];
  const markers = known.filter((id) => id !== standaloneMemberId).map((id) => predecessorMarker(origin.clusterId, id));
  // A cluster with the same marker descends from the same backup.
  return markers.some((marker) => hasRemoved(restore, marker) && !hasRemoved(origin, marker));
}

/** Whether `origin` was recovered after `restore` was prepared. The epochs then do not show which one is in use. */
function isOvertakenRestore(restore: Lineage, origin: Lineage): boolean {
  return isEarlierEpoch(restore.epoch ?? unknownEpoch, origin.epoch ?? unknownEpoch) && hasPredecessor(restore, origin);
}

function hasRemoved({ removedIds }: Lineage, id: bigint): boolean {
  return removedIds?.includes(id) === true;
}

/** Whether both have had the same member. The ID of a standalone member alone shows nothing. */
function areRelated(one: Lineage, other: Lineage): boolean {
  const idsOf = ({ memberId, members, removedIds = [] }: Lineage): bigint[] => [
    memberId,
    ...members.map(({ id }) => id),
    ...removedIds,
  ];
  const [ids, incarnations] = [new Set(idsOf(one)), incarnationsOf(one)];
  return (
    idsOf(other).some((id) => id !== standaloneMemberId && ids.has(id)) ||
    [...incarnationsOf(other)].some(([id, incarnation]) => incarnations.get(id) === incarnation)
  );
}

function incarnationsOf({ memberId, incarnation, members }: Lineage): Map<bigint, bigint> {
  const all = [...members, { id: memberId, incarnation }].filter((member) => member.incarnation !== 0n);
  return new Map(all.map((member) => [member.id, member.incarnation]));
}
