/**
 * Decides how the leader of a fleet keeps the target number of voters, and spreads them over the
 * zones. Each step is derived from the member list and the replicas' latest reports, so any leader
 * can continue a handover. docs/internals/seats.md explains the order of the steps.
 */
import type { MemberId } from '@quorate/base';
import { addressOf, type FleetSettings, isPlaceholder, placeholderUrls } from '@quorate/formation';
import type { BootstrapPeer, MemberRecord, PeerSeatRequest } from '@quorate/proto';
import type { Health } from './member-health.ts';
import { improvesSpread, leastRepresented, mostRepresented, type Zoned } from './zone-spread.ts';

/** A member as the leader sees it. */
export interface SeatHolder
  extends Pick<MemberRecord, 'id' | 'name' | 'peerUrls' | 'incarnation' | 'isLearner'>,
    Health,
    Zoned {
  /** How long the member has been disconnected, or undefined if it is connected. */
  readonly disconnectedMs: number | undefined;
  /** How much of the leader's log it has acknowledged. */
  readonly log: 'none' | 'lagging' | 'current';
  /** Its last report to this leader. Members without the `voters` option never send one. */
  readonly report: (Pick<PeerSeatRequest, 'replica' | 'voters' | 'leaving'> & Partial<PeerSeatRequest>) | undefined;
}

/** A replica without data that would accept a seat. */
export interface Candidate extends BootstrapPeer, Pick<PeerSeatRequest, 'uptimeMs'> {
  /** Whether it has been running and reporting for the stable period. */
  readonly isStable: boolean;
  /** Whether a member at its address had to be replaced recently. */
  readonly isBackingOff: boolean;
}

export interface SeatView extends FleetSettings {
  readonly leader: MemberId;
  /** Whether the leader was elected so recently that some reports may not have reached it. */
  readonly isNewLeader?: boolean;
  /** Whether the leader has moved, so that the listed URLs may be those of the fleet that it was copied from. */
  readonly hasInheritedUrls?: boolean;
  readonly members: readonly SeatHolder[];
  /** In order of preference among equally good zones. */
  readonly candidates: readonly Candidate[];
}

export type SeatStep =
  | { readonly at: 'add'; readonly replica: BootstrapPeer }
  /** Ties a learner's ID to a data directory. Only then is the ID given to the replica. */
  | { readonly at: 'bind'; readonly id: MemberId; readonly replica: BootstrapPeer }
  | { readonly at: 'promote'; readonly id: MemberId }
  | { readonly at: 'update'; readonly id: MemberId; readonly peerUrls: readonly string[] }
  | { readonly at: 'remove'; readonly id: MemberId; readonly reason: string }
  /** The leader is to be removed, which the next leader does. */
  | { readonly at: 'transfer' };

/** How long a member must be absent to count as down, rather than as reconnecting. */
export const downMs = 5_000;
/** A learner that is down blocks the handover and has little to lose, so it is replaced sooner. */
const learnerGraceMs = 10_000;
const stableMaxMs = 30_000;

/** Returns how long a replica must run without an outage to count as stable. */
export function stableMsOf({ graceMs }: FleetSettings): number {
  return Math.min(graceMs, stableMaxMs);
}

/** Returns the next membership change, or undefined if none is needed or possible. */
export function nextSeatStep(view: SeatView): SeatStep | undefined {
  if (view.hasInheritedUrls === true) return disinheritStep(view);
  const voters = view.members.filter(({ isLearner }) => !isLearner);
  const target = targetOf(view);
  const expired = voters.filter((voter) => isAbsentFor(voter, view.graceMs));
  const staying = voters.filter((voter) => !expired.includes(voter) && !isLeaving(voter));
  const hasVacancy = staying.length < target;
  const step = repairStep(view) ?? (voters.length > target ? surplusStep(view, voters) : undefined);
  if (step !== undefined) return step;

  const learner = view.members.find(({ isLearner }) => isLearner);
  if (learner === undefined) {
    const spares = view.candidates.filter((one) => !view.members.some((member) => sharesAddress(member, one)));
    const replica = hasVacancy ? successorAmong(spares, staying) : spreaderAmong(spares, voters, target);
    return replica && { at: 'add', replica };
  }
  if (!hasVacancy && !isSpreading(learner, voters, target)) {
    // A new leader does not know the zones yet.
    const mustWait = view.isNewLeader === true && view.zone !== undefined;
    return mustWait ? undefined : removal(view, learner, 'no seat is vacant');
  }
  if (isLeaving(learner)) return removal(view, learner, 'it is leaving');
  if (isAbsentFor(learner, learnerGraceMs)) return removal(view, learner, 'it is unreachable');
  if (learner.log !== 'current' || learner.absentMs !== undefined || voters.length > target) return undefined;
  if (!hasVacancy && voters.some(({ absentMs }) => absentMs !== undefined)) return undefined;
  const present = voters.filter((voter) => !expired.includes(voter));
  if (voters.length < target || expired.length === 0 || present.some(isLeaving))
    return { at: 'promote', id: learner.id };
  return awaitsReports(view, present) ? undefined : removal(view, expired[0]!, 'its grace period expired');
}

/** Returns the number of seats. While the option is being changed, the highest value applies. */
export function targetOf({ voters, members }: SeatView): number {
  return Math.max(voters, ...members.map(({ isLearner, report }) => (isLearner ? 0 : (report?.voters ?? 0))));
}

/** Whether the removal of `member` is a reason to stop preferring its address. */
export function hasFailed({ graceMs, candidates }: SeatView, member: SeatHolder): boolean {
  const { isLearner, absentMs } = member;
  if (absentMs === undefined) return false;
  // A redeployment starts a new process. So if the process at this address has been running for
  // longer than its member has been absent, it must have set bad data aside.
  const hasHealed = candidates.some((one) => sharesAddress(member, one) && one.uptimeMs > absentMs + downMs);
  return isLearner || absentMs >= graceMs || hasHealed;
}

/** Picks the replica for a vacant seat. One that is backing off has no claim because of its zone. */
function successorAmong(spares: readonly Candidate[], staying: readonly SeatHolder[]): Candidate | undefined {
  const ranked = spares.map((spare) => ({ spare, zone: spare.isBackingOff ? '' : spare.zone }));
  return leastRepresented(ranked, staying)?.spare;
}

/** Picks a replica whose promotion evens out the zones, if the fleet is stable enough for that. */
function spreaderAmong(
  spares: readonly Candidate[],
  voters: readonly SeatHolder[],
  target: number,
): Candidate | undefined {
  const isSettled = voters.every(({ isStable, report, log }) => isStable && report !== undefined && log === 'current');
  if (!isSettled) return undefined;
  const eligible = spares.filter(
    (spare) => spare.isStable && !spare.isBackingOff && isSpreading(spare, voters, target),
  );
  return leastRepresented(eligible, voters);
}

/** Whether a replica should take a seat that is not vacant. */
function isSpreading(replica: Zoned, voters: readonly SeatHolder[], target: number): boolean {
  const isIntact = voters.length === target && !voters.some((voter) => isAbsentFor(voter, downMs));
  return isIntact && improvesSpread(replica, voters);
}

/** Members trust a list that has any of them at its new address, so all inherited URLs go first. */
function disinheritStep({ members, leader }: SeatView): SeatStep | undefined {
  const other = members.find(({ id, peerUrls }) => id !== leader && !peerUrls.every(isPlaceholder));
  if (other !== undefined) return { at: 'update', id: other.id, peerUrls: placeholderUrls(other) };
  const own = members.find(({ id }) => id === leader)?.report?.replica;
  return own && { at: 'update', id: leader, peerUrls: own.peerUrls };
}

/** Reconciles the member list with the replicas that are at the members' addresses. */
function repairStep(view: SeatView): SeatStep | undefined {
  const { members, candidates } = view;
  for (const member of members) {
    const { id, isLearner, incarnation, log, report, disconnectedMs } = member;
    const successor = candidates.find((replica) => sharesAddress(member, replica));
    if (successor !== undefined) {
      const isUnused = isLearner && incarnation === 0n && log === 'none';
      if (isUnused && hasSameUrls(member, successor)) return { at: 'bind', id, replica: successor };
      const isGone = disconnectedMs !== undefined && disconnectedMs >= downMs;
      const step = isGone ? removal(view, member, 'it returned without its data') : undefined;
      if (step !== undefined) return step;
    }
    const replica = report?.replica;
    if (replica === undefined || disconnectedMs !== undefined || hasSameUrls(member, replica)) continue;
    const holder = members.find(
      (other) => other !== member && other.peerUrls.some((url) => replica.peerUrls.includes(url)),
    );
    if (holder === undefined) return { at: 'update', id, peerUrls: replica.peerUrls };
    // URLs must be unique, so a member that is no longer there gets others for the same address.
    if (hasMoved(holder, replica)) return { at: 'update', id: holder.id, peerUrls: placeholderUrls(holder) };
  }
  return undefined;
}

/** Whether `member` is no longer at the address of `replica`. */
function hasMoved({ report, disconnectedMs }: SeatHolder, replica: BootstrapPeer): boolean {
  return disconnectedMs !== undefined || (report?.replica !== undefined && !sharesAddress(report.replica, replica));
}

/** Picks a voter to remove when there are too many. */
function surplusStep(view: SeatView, voters: readonly SeatHolder[]): SeatStep | undefined {
  const followers = voters.filter(({ id }) => id !== view.leader);
  const unwanted =
    followers.find((voter) => isAbsentFor(voter, view.graceMs)) ??
    followers.find(isLeaving) ??
    voters.find(isLeaving) ??
    followers.find((voter) => isAbsentFor(voter, downMs));
  if (unwanted !== undefined) return removal(view, unwanted, isLeaving(unwanted) ? 'it is leaving' : 'it is down');
  // A voter that has not reported to this leader may be leaving, or may have a higher target.
  const isSettled = voters.every(({ report, absentMs }) => report !== undefined && absentMs === undefined);
  if (!isSettled) return undefined;
  return removal(view, mostRepresented(followers, voters)!, 'there are more voters than the target');
}

/** Returns undefined if the remaining voters would have no healthy quorum, or it is too early. */
function removal(view: SeatView, member: SeatHolder, reason: string): SeatStep | undefined {
  const { members, leader } = view;
  const remaining = members.filter((one) => one !== member && !one.isLearner);
  const healthy = remaining.filter(({ absentMs }) => absentMs === undefined);
  if (healthy.length <= remaining.length / 2) return undefined;
  if (member.id !== leader) return { at: 'remove', id: member.id, reason };
  // Another leaving voter would transfer the leadership back.
  return awaitsReports(view, healthy) ? undefined : { at: 'transfer' };
}

/** Whether one of `voters` may be leaving, and has not had the time to tell a new leader. */
function awaitsReports({ isNewLeader }: SeatView, voters: readonly SeatHolder[]): boolean {
  return isNewLeader === true && voters.some(({ report }) => report === undefined);
}

function isLeaving({ report }: SeatHolder): boolean {
  return report?.leaving === true;
}

function isAbsentFor({ absentMs }: SeatHolder, limitMs: number): boolean {
  return absentMs !== undefined && absentMs >= limitMs;
}

export function sharesAddress(member: Pick<MemberRecord, 'peerUrls'>, replica: BootstrapPeer): boolean {
  return member.peerUrls.some((url) => replica.peerUrls.map(addressOf).includes(addressOf(url)));
}

function hasSameUrls(member: SeatHolder, replica: BootstrapPeer): boolean {
  return [...member.peerUrls].sort().join() === [...replica.peerUrls].sort().join();
}
