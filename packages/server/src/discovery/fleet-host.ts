/** The interfaces between a replica of a fleet and the member that it starts. */
import type { BootstrapPeer, FleetStatusResponse, PeerSeatRequest, PeerSeatResponse } from '@quorate/proto';
import type { PeerIdentity } from '../peers/peer-transport.ts';
import type { KnownCluster } from './lineage.ts';
import type { FoundReplica } from './peer-search.ts';

/** A running member, as seen by the replica of a fleet that runs it. */
export interface SeatedMember {
  readonly identity: PeerIdentity;
  /** Whether the member has applied its promotion, and not yet its removal. */
  readonly isVoter: boolean;
  readonly isConnectedToQuorum: boolean;
  /** Whether the member has applied the removal of `id`. */
  hasRemoved(id: bigint): boolean;
  /** Returns the leader, the members and the epoch from local state. */
  view(): PeerSeatResponse;
  /** Handles a replica's report. Only the leader confirms its response. */
  report(request: PeerSeatRequest): Promise<PeerSeatResponse>;
  /** Polls the addresses in `join`, and resolves with the other members that are running. */
  search(): Promise<readonly FoundReplica[]>;
}

/** The replica of a fleet, as seen by the member that it starts. */
export interface FleetHost {
  /** Returns the cluster as its leader last confirmed it to this process, if it has. */
  confirmedCluster(): KnownCluster | undefined;
  /** Returns the peer URLs of the members that the replica reports to. */
  voterUrls(): readonly string[];
  /**
   * Makes a replica without data report to the members that discovery found, oldest state first.
   * `cluster` is what its directory says about their cluster.
   */
  found(members: readonly FoundReplica[], own: BootstrapPeer, cluster: KnownCluster): void;
  /**
   * Resolves after the next report, with the member ID that the leader assigned (0n for none), or
   * with the reason why no leader responded.
   */
  nextSeat(): Promise<bigint | string>;
  /** Called once the directory of a replica without data durably names its cluster. */
  recorded(): void;
  /** Called once the member runs. `seat` is what its directory says about its cluster. */
  started(member: SeatedMember, seat: KnownCluster | undefined): void;
  /** Fetches the status of the fleet from its leader. Rejects with KvError or StatusError. */
  status(): Promise<FleetStatusResponse>;
}
