/** How a replica of a fleet addresses the peer ports of its cluster's members. */
import type { MemberId } from '@quorate/base';
import type { Channel } from '@quorate/client/internal';
import type { PeerMember } from '@quorate/proto';

/** One URL of a member. */
export interface PeerTarget {
  readonly id: MemberId;
  readonly url: string;
}

/** Creates a channel to a member's peer port, authenticated like any peer connection. */
export type OpenPeerChannel = (target: PeerTarget) => Channel;

/** Request metadata with the caller's cluster ID, since another cluster may reuse an address. */
export const clusterIdHeader = 'quorate-cluster-id';

/** Request metadata with the epoch that the caller has recorded. It is absent or 0 if that is unknown. */
export const epochHeader = 'quorate-epoch';

export function targetsOf(members: readonly PeerMember[]): PeerTarget[] {
  return members.flatMap(({ id, peerUrls }) => peerUrls.map((url) => ({ id, url })));
}

export function isSameTarget(a: PeerTarget, b: PeerTarget): boolean {
  return a.id === b.id && a.url === b.url;
}
