/** The interface through which a higher package changes the membership without an operator. */
import type { PeerJoinResponse } from '@quorate/proto';
import type { JoinRequest } from '../peers/peer-transport.ts';

export interface MembershipAutomation {
  /** Whether the member runs in a replica of a fleet, as reported to peers. */
  readonly runsInFleet: boolean;
  /** Called once Raft runs, before the member checks its data against that of its peers. */
  start(): void;
  /** Handles the request of a member without data to join the cluster. */
  join(request: JoinRequest): Promise<PeerJoinResponse>;
  /** Returns those of a member's listed peer URLs that this member may dial and publish. */
  usableUrls(listed: readonly string[]): string[];
}
