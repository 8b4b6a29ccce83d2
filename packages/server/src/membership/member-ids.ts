/**
 * Computes member and cluster IDs. With a static initial cluster they follow etcd's rules, so the
 * same flags give the same IDs.
 */
import { createHash } from 'node:crypto';
import type { ClusterId, MemberId } from '@quorate/base';
import type { InitialMember, MemberConfig } from '../config.ts';

/** First 8 bytes of SHA-1 over the sorted peer URLs, concatenated, and the cluster token. */
export function computeMemberId(peerUrls: readonly string[], clusterToken: string): MemberId {
  const hash = createHash('sha1');
  for (const url of [...peerUrls].sort()) hash.update(url);
  hash.update(clusterToken);
  return hash.digest().readBigUInt64BE(0);
}

/**
 * Computes the ID of a member added to a running cluster. The Unix time replaces the token, so that
 * a later member at the same address gets a different ID.
 */
export function computeAddedMemberId(peerUrls: readonly string[], unixSeconds: number): MemberId {
  return computeMemberId(peerUrls, String(unixSeconds));
}

/** First 8 bytes of SHA-1 over the initial member IDs, ascending, as 8 big-endian bytes each. */
export function computeClusterId(memberIds: readonly MemberId[]): ClusterId {
  const hash = createHash('sha1');
  const sorted = [...memberIds].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  for (const id of sorted) {
    const bytes = Buffer.alloc(8);
    bytes.writeBigUInt64BE(id);
    hash.update(bytes);
  }
  return hash.digest().readBigUInt64BE(0);
}

/**
 * The ID of a cluster that `members` bootstrap. A unique ID also covers the random incarnations of
 * their data directories: every initial member derives the same one, even after a crash, and no
 * other bootstrap does.
 */
export function initialClusterId(members: readonly InitialMember[], token: string, isUnique: boolean): ClusterId {
  const ids = members.map(({ peerUrls }) => computeMemberId(peerUrls, token));
  const incarnations = isUnique ? members.flatMap(({ incarnation }) => incarnation ?? []) : [];
  return computeClusterId([...ids, ...incarnations]);
}

/** Whether `clusterId` is that of a cluster bootstrapped by `members`, under either rule. */
export function isBootstrappedBy(clusterId: ClusterId, members: readonly InitialMember[], token: string): boolean {
  return [false, true].some((isUnique) => initialClusterId(members, token, isUnique) === clusterId);
}

/** Whether the settings would bootstrap this cluster, with this member in it. */
export function isInitialMember(
  { clusterId, memberId }: { readonly clusterId: ClusterId; readonly memberId: MemberId },
  settings: Pick<MemberConfig, 'initialCluster' | 'initialClusterState' | 'initialClusterToken'>,
): boolean {
  const { initialCluster: members, initialClusterState: state, initialClusterToken: token } = settings;
  if (state === 'existing' || !isBootstrappedBy(clusterId, members, token)) return false;
  return members.some(({ peerUrls }) => computeMemberId(peerUrls, token) === memberId);
}

const voterTagBits = 24n;
const voterTag = 0x766f74n;

/**
 * Tags the ID of a learner that replaces a voter. The ID is the only part of a member record that
 * every version replicates unchanged, so the tag survives another loss of the learner's disk
 * without a new log format. An untagged ID matches by chance with probability 2^-24.
 */
export function voterReplacementId(randomId: MemberId): MemberId {
  return ((randomId >> voterTagBits) << voterTagBits) | voterTag;
}

export function isVoterReplacementId(id: MemberId): boolean {
  return id === voterReplacementId(id);
}
