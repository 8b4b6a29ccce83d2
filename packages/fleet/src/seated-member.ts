/** What the state machine of a replica knows about the member that it runs. */

import type { FoundReplica } from '@quorate/formation';
import type { PeerSeatRequest, PeerSeatResponse } from '@quorate/proto';
import type { PeerIdentity } from '@quorate/server';

/** A running member, as seen by the replica of a fleet that runs it. */
export interface SeatedMember {
  readonly identity: PeerIdentity;
  /** Whether the member has applied its promotion, and not yet its removal. */
  readonly isVoter: boolean;
  readonly isConnectedToQuorum: boolean;
  /** The URL at which its last search found a second cluster, if it did. */
  readonly secondCluster: string | undefined;
  /** Whether the member has applied the removal of `id`. */
  hasRemoved(id: bigint): boolean;
  /** Returns the leader, the members and the epoch from local state. */
  view(): PeerSeatResponse;
  /** Handles a replica's report. Only the leader confirms its response. */
  report(request: PeerSeatRequest): Promise<PeerSeatResponse>;
  /** Polls the addresses in `join`, and resolves with the other members that are running. */
  search(): Promise<readonly FoundReplica[]>;
}
