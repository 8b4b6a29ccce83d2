/**
 * Identifies the corrupt member from the hashes of all members, as etcd does
 * (server/etcdserver/corrupt.go). Hashes that are not comparable are ignored, so a member is never
 * flagged for lagging or for compacting at a different time.
 */
import type { MemberId } from '@quorate/base';
import { noMember } from '@quorate/base';
import type { HashResult } from '@quorate/mvcc';

/** A peer's hash. `found` is undefined if the peer did not respond or has no such hash. */
export interface PeerHash {
  readonly member: MemberId;
  /** `revision` is the peer's current revision. */
  readonly found: (HashResult & { readonly revision: number }) | undefined;
}

/** The leader's own hashes in a periodic check. */
export interface OwnHashes {
  readonly member: MemberId;
  /** Computed before the peers were queried. */
  readonly before: HashResult;
  /** Computed after all peers responded and a quorum confirmed leadership. */
  readonly after: HashResult;
}

/** Returns the member that a periodic check shows to be corrupt, if any. */
export function findCorruptMember(own: OwnHashes, peers: readonly PeerHash[]): MemberId | undefined {
  const { before, after } = own;
  const isSame = before.hashRevision === after.hashRevision && before.compactRevision === after.compactRevision;
  if (isSame && before.hash !== after.hash) return own.member;
  for (const { member, found } of peers) {
    if (found === undefined) continue;
    // No member can have applied more than the leader has.
    if (found.revision > after.hashRevision || found.compactRevision > after.compactRevision) return member;
    if (found.compactRevision === before.compactRevision && found.hash !== before.hash) return member;
  }
  return undefined;
}

/** Result of comparing the hashes of one compaction. */
export interface CompactionVerdict {
  /** Whether all members returned the same hash, so the compaction need not be checked again. */
  readonly agreed: boolean;
  /** Members whose hash differs from the quorum's, or `[noMember]` if no hash has a quorum. */
  readonly wrong: readonly MemberId[];
}

/** Groups members by the hash of one compaction. */
export function compareCompactionHashes(
  own: { readonly member: MemberId; readonly hash: HashResult },
  peers: readonly PeerHash[],
): CompactionVerdict {
  const groups = new Map<number, MemberId[]>([[own.hash.hash, [own.member]]]);
  let compared = 0;
  for (const { member, found } of peers) {
    if (found === undefined || found.compactRevision !== own.hash.compactRevision) continue;
    compared++;
    const group = groups.get(found.hash);
    if (group === undefined) groups.set(found.hash, [member]);
    else group.push(member);
  }
  if (groups.size === 1) return { agreed: compared === peers.length, wrong: [] };
  const quorum = Math.floor((peers.length + 1) / 2) + 1;
  const isMinority = (group: readonly MemberId[]): boolean => group.length < quorum;
  const minorities = [...groups.values()].filter(isMinority);
  return { agreed: false, wrong: minorities.length === groups.size ? [noMember] : minorities.flat() };
}

/** Returns the peers whose hash differs from `own` over the same revision range. */
export function differing(own: HashResult, peers: readonly PeerHash[]): MemberId[] {
  return peers
    .filter(({ found }) => found?.compactRevision === own.compactRevision && found.hash !== own.hash)
    .map(({ member }) => member);
}
