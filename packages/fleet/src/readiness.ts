/**
 * Decides when a replica that started without data may open. An orchestrator takes that as its cue
 * to stop another replica, which may be any voter, and to delete its disk.
 */
import { formatId, type MemberId } from '@quorate/base';
import type { BootstrapPeer, FleetStatusResponse, PeerMember, PeerSeatResponse } from '@quorate/proto';
import { canLoseVoter, isInHandover } from './fleet-status.ts';
import { sharesAddress } from './seat-rules.ts';

export interface ReadinessView {
  /** The leader's confirmed response. */
  readonly response: PeerSeatResponse;
  readonly own: BootstrapPeer;
  /**
   * What the replica itself has found wrong with voters since the response, such as `is leaving`.
   */
  readonly findings?: ReadonlyMap<MemberId, string>;
}

/** Returns what the replica must wait for, or undefined if it may open. */
export function obstacleToOpening({ response, own, findings }: ReadinessView): string | undefined {
  const { members, status } = response;
  if (status === undefined) return 'the leader has not reported the state of the fleet';
  const { seats } = status;
  const troubleOf = ({ id }: PeerMember): string | undefined =>
    leadersFinding(status, response.serving, id) ?? findings?.get(id);
  const namesake = members.find((member) => member.incarnation !== own.incarnation && sharesAddress(member, own));
  if (isInHandover(members, seats)) return 'a handover is in progress';
  if (namesake !== undefined) {
    return troubleOf(namesake) === undefined
      ? `this replica advertises ${own.peerUrls.join()}, the peer URL of the running voter ${nameOf(namesake)}; give it its own`
      : `the seat of ${nameOf(namesake)}, which had this replica's address, must be refilled first`;
  }
  const hasSeat = members.some(({ incarnation }) => incarnation === own.incarnation);
  if (members.length < seats && (!hasSeat || status.spares > 0)) return 'a vacant seat must be filled first';
  const missing = members.filter((member) => troubleOf(member) !== undefined);
  const available = members.map((member) => ({ ...member, isAvailable: !missing.includes(member) }));
  // With fewer than three voters no loss is survivable, and waiting would not change that.
  if (missing.length === 0 || canLoseVoter(available, seats)) return undefined;
  const troubles = missing.map((member) => `voter ${nameOf(member)} ${troubleOf(member)}`).join(', ');
  return `${troubles}, so the cluster could not survive the loss of another; it must return or be replaced first`;
}

function leadersFinding(
  { replicas }: FleetStatusResponse,
  serving: readonly MemberId[],
  id: MemberId,
): string | undefined {
  const replica = replicas.find(({ memberID }) => memberID === id);
  if (replica?.isDown ?? !serving.includes(id)) return `is ${replica?.downReason || 'down'}`;
  return replica?.isLeaving === true ? 'is leaving' : undefined;
}

function nameOf({ name, id }: PeerMember): string {
  return name || formatId(id);
}
