/**
 * Tells whether two members belong to the same cluster. The cluster ID alone does not: it is
 * derived from the settings, so all stores that started as a standalone member have the same one.
 */
import { formatId, noMember } from '@quorate/base';
import type { PeerMember } from '@quorate/proto';
import type { KnownMember, PeerIdentity } from '../peers/peer-transport.ts';

/** A member, and the member list as it knows it. */
export interface Lineage extends PeerIdentity {
  readonly members: readonly Pick<PeerMember, 'id' | 'peerUrls' | 'isLearner' | 'incarnation'>[];
}

/** What a replica of a fleet knows about its cluster. */
export interface KnownCluster {
  readonly clusterId: bigint;
  /** Members that the cluster has had, which tell it from another one with the same ID. */
  readonly members: readonly KnownMember[];
}

/**
 * The peer URL of a member without a cluster. It is kvd's default, which gives both the same ID.
 */
export const standalonePeerUrl = 'http://localhost:2380';

export const foreignMemberMessage = 'found a member of another cluster at a peer address';

/** Whether `other` is a member of another cluster than `own`. */
export function isForeign(own: Lineage, other: Lineage): boolean {
  if (other.clusterId !== own.clusterId) return true;
  const [ours, theirs] = [incarnationsOf(own), incarnationsOf(other)];
  if ([...ours].some(([id, incarnation]) => (theirs.get(id) ?? incarnation) !== incarnation)) return true;
  return isUnknownTo(own, other) || isUnknownTo(other, own);
}

export function knownMembersOf(members: readonly KnownMember[]): KnownMember[] {
  return members.flatMap(({ id, incarnation }) => (incarnation === 0n ? [] : { id, incarnation }));
}

/** Whether a cluster is the one that once had the `known` members, even if all were replaced. */
export function descendsFrom(
  known: readonly KnownMember[],
  members: readonly KnownMember[],
  wasRemoved: (id: bigint) => boolean,
): boolean {
  const remains = ({ id, incarnation }: KnownMember): boolean =>
    members.some((member) => member.id === id && member.incarnation === incarnation);
  return known.some(remains) || known.every(({ id }) => wasRemoved(id));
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

function incarnationsOf({ memberId, incarnation, members }: Lineage): Map<bigint, bigint> {
  const all = [...members, { id: memberId, incarnation }].filter((member) => member.incarnation !== 0n);
  return new Map(all.map((member) => [member.id, member.incarnation]));
}
