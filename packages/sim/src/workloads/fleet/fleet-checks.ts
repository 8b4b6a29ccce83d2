/**
 * The invariants of a fleet while it has one history:
 *
 * - There is one cluster, and each of its members runs on one data directory.
 * - The number of voters stays within one of the target, apart from those that have lost their data.
 * - A voter loses its seat only to a handover, lost or bad data, repeated failures or an absence of
 *   the grace period, and no replica gets a copy of the data for any other reason.
 * - A replica does not open without a quorum, nor a new one while the cluster could not lose another
 *   voter. Deleting a disk therefore never leaves the voters without a quorum of theirs.
 * - A replica discards intact data only after its removal is committed.
 */
import { formatId, type MemberId } from '@quorate/base';
import { type MemberRecord, type Message, MessageType } from '@quorate/proto';
import type { Member } from '@quorate/server';
import type { MarkReached } from '../../cluster/sometimes.ts';
import type { Volume } from '../../cluster/volume.ts';
import { namesOf } from '../../faults/network-faults.ts';
import { calmOf } from '../topology/calm.ts';
import type { EmbeddedHandle } from '../topology/hosted-app.ts';
import type { WorkloadContext } from '../workload.ts';
import { Absences } from './absences.ts';
import type { Replica } from './replica.ts';

/** Time after which the leader must know of a spare. */
const knownSpareMs = 1_000;
/** The messages that confirm a leader to a follower, or a follower to a leader. */
const quorumMessages: ReadonlySet<number> = new Set([
  MessageType.MSG_APP_RESP,
  MessageType.MSG_HEARTBEAT_RESP,
  MessageType.MSG_READ_INDEX_RESP,
  MessageType.MSG_READ_LEASE,
  MessageType.MSG_READ_LEASE_RESP,
]);

export class FleetChecks {
  /** Whether the voters have reached their target since the bootstrap. */
  isFormed = false;
  readonly #context: WorkloadContext;
  readonly #target: number;
  readonly #replicas: readonly Replica[];
  readonly #absences: Absences;
  readonly #replaced: MarkReached;
  readonly #handedOver: MarkReached;
  /** When one of `quorumMessages` was last sent or delivered. A quorum of several voters needs one. */
  #followedAtMs = Number.NEGATIVE_INFINITY;
  /** A restarted member may not have applied the latest change. Raft lets it use the previous quorum. */
  #previousVoterCount = 0;
  #clusterId: bigint | undefined;
  /** The data directory on which each member first started. */
  readonly #homes = new Map<MemberId, { volume: Volume; readonly incarnation: bigint }>();
  /** When each disk was first used, or undefined once a replica has opened on it. */
  readonly #createdMs = new Map<Volume, number | undefined>();
  readonly #deletedMs = new Map<Volume, number>();
  /** The disks whose seat may be handed over, because of `leave()` or uneven zones. */
  readonly #movable = new Set<Volume | undefined>();
  /** The most recent member list that any member has applied. */
  #latest: { readonly index: number; readonly members: readonly MemberRecord[] } = { index: 0, members: [] };
  readonly #removed = new Set<MemberId>();

  /** `replicas` is the live list of all replicas. */
  constructor(
    context: WorkloadContext,
    options: { voters: number; voterGraceMs: number },
    replicas: readonly Replica[],
  ) {
    const { cluster } = context;
    this.#context = context;
    this.#target = options.voters;
    this.#replicas = replicas;
    this.#absences = new Absences(cluster, options.voterGraceMs, replicas);
    this.#replaced = cluster.sometimes.declare('fleet: an absent voter is replaced', 5);
    this.#handedOver = cluster.sometimes.declare('fleet: a voter hands over its seat', 10);
    const observe = ({ type }: Message): void => {
      if (quorumMessages.has(type)) this.#followedAtMs = cluster.scheduler.nowMs;
    };
    cluster.network.onSent(observe);
    cluster.network.onDelivered(observe);
  }

  /** The most recent member list. */
  get members(): readonly MemberRecord[] {
    const { isForked } = this.#context.cluster.network;
    for (const { sim, isAway } of this.#replicas) {
      const member = sim.running;
      // The indexes of two histories are not comparable, so any leader's list counts.
      if (isForked && !isAway && member?.isServing === true && member.leadership.isLeader)
        this.#latest = { index: member.appliedIndex, members: member.state.members.records() };
      if (isForked || member?.isServing !== true || member.appliedIndex <= this.#latest.index) continue;
      for (const id of member.state.members.removedIds()) this.#removed.add(id);
      this.#advance(member.appliedIndex, member.state.members.records());
    }
    return this.#latest.members;
  }

  /** The number of voters whose disk was deleted by `atMs`. */
  lostCount(atMs: number = Number.MAX_VALUE): number {
    const deletedMs = (id: MemberId): number => this.#deletedMs.get(this.#volumeOf(id)!) ?? Number.POSITIVE_INFINITY;
    return votersIn(this.members).filter((id) => deletedMs(id) <= atMs).length;
  }

  isMember(id: MemberId | undefined): boolean {
    return this.members.some((member) => member.id === id);
  }

  /** Returns the listed member that has started on the volume of a replica, or is yet to start at its address. */
  memberOn({ spec, sim }: Replica): MemberRecord | undefined {
    return this.members.find(({ id, peerUrls }) =>
      this.#homes.has(id) ? this.#volumeOf(id) === spec.volume : peerUrls.includes(sim.url),
    );
  }

  votersAmong(replicas: readonly Replica[]): Replica[] {
    return replicas.filter((replica) => this.memberOn(replica)?.isLearner === false);
  }

  /** Call only after the fleet has been healthy for a while. From then on, earlier events justify no handover. */
  forgetAbsences(): void {
    this.#absences.clear();
    this.#movable.clear();
  }

  /** Records the reasons for moving a seat that have held for the last `sinceMs`. */
  poll(sinceMs: number): void {
    const { members } = this;
    this.#absences.poll(members, this.#latest.index, sinceMs);
    for (const { id } of members) if (this.#volumeOf(id)?.defect !== undefined) this.#absences.markReplaceable(id);
    if (this.#replicas[0]?.spec.zone === undefined) return;
    const voters = this.votersAmong(this.#replicas);
    if (unevenZones(voters, this.#replicas) !== undefined)
      for (const { spec } of voters) this.#movable.add(spec.volume);
  }

  created({ spec: { volume }, sim }: Replica): void {
    if (!this.#createdMs.has(volume)) this.#createdMs.set(volume, this.#context.scheduler.nowMs);
    for (const { id, peerUrls } of this.members)
      if (peerUrls.includes(sim.url) && this.#volumeOf(id) !== volume) this.#absences.markReplaceable(id);
  }

  deleted(replica: Replica): void {
    const member = this.memberOn(replica);
    if (member !== undefined) this.#absences.markReplaceable(member.id);
    this.#deletedMs.set(replica.spec.volume, this.#context.scheduler.nowMs);
    const [lost, all] = [this.lostCount(), votersIn(this.members).length];
    this.#expect(lost === 0 || 2 * lost < all, `the disks of ${lost} of ${all} voters are gone`);
  }

  /** Records that the contents of `volume` were replaced with those of `snapshot`. */
  restored(volume: Volume, snapshot: Volume): void {
    for (const home of this.#homes.values()) if (home.volume === volume) home.volume = snapshot;
  }

  /** Continues with the history that has prevailed after a fork. Its leader may remember any absence. */
  reunited({ identity, state }: Member): void {
    this.#clusterId = identity.clusterId;
    for (const id of state.members.removedIds()) this.#removed.add(id);
    for (const { id } of this.members) this.#absences.markReplaceable(id);
  }

  started({ name, sim, spec: { volume } }: Replica, { identity: { clusterId, memberId, incarnation } }: Member): void {
    this.#clusterId ??= clusterId;
    this.#expect(clusterId === this.#clusterId, `${name} is in a second cluster`);
    if (this.#context.cluster.network.isForked) this.#homes.delete(memberId);
    const home = this.#homes.get(memberId) ?? { volume, incarnation };
    this.#homes.set(memberId, home);
    // A copy of a removed member is harmless, because it only finds out that it was removed.
    const isCopy = home.volume !== volume && (this.members.length === 0 || this.isMember(memberId));
    const isFirst = !isCopy && home.incarnation === incarnation;
    this.#expect(isFirst, `${name} runs member ${formatId(memberId)} on a second data directory`);
    this.#absences.restarted(memberId);
    this.#context.injector.recovering([sim]);
  }

  opened({ name, spec: { volume } }: Replica, { db, startedMs }: EmbeddedHandle): void {
    // A replica may not have noticed the losses after its disk was created.
    const [lost, all] = [this.lostCount(this.#createdMs.get(volume) ?? -1), votersIn(this.members).length];
    const canLoseAnother = lost === 0 || all - lost - 1 > all / 2;
    this.#expect(canLoseAnother, `${name} opened with an empty disk while ${lost} of ${all} voters were gone`);
    this.#createdMs.set(volume, undefined);
    // A read lease, which ends within an election timeout, confirms a read without a message.
    const { localReads, electionMs } = this.#context.cluster.config;
    const isAlone = all === 1 || this.#previousVoterCount === 1;
    const hasQuorum = isAlone || this.#followedAtMs >= startedMs - (localReads ? electionMs : 0);
    this.#expect(hasQuorum || !db.isOwner, `${name} opened although the cluster had no quorum`);
  }

  /** Called before `leave()`. */
  leaving({ spec }: Replica): void {
    this.#movable.add(spec.volume);
  }

  /**
   * Called when `leave({ waitForSpare: false })` has resolved while the member still runs. Faults
   * can hide a spare from the leader, so only a seed without them checks this.
   */
  keptSeat({ name }: Replica): void {
    const { cluster, scheduler } = this.#context;
    const isKnownSpare = ({ isLeaving, sim, openedMs = scheduler.nowMs }: Replica): boolean =>
      !isLeaving && sim.running === undefined && openedMs < scheduler.nowMs - knownSpareMs;
    const spare = calmOf(cluster)?.isInEffect === true ? this.#replicas.find(isKnownSpare) : undefined;
    this.#expect(!spare, `leave() resolved on ${name} without a handover, although ${spare?.name} is a spare`);
  }

  /** A replica on which `leave()` has resolved has no seat for as long as its process runs. */
  left(replica: Replica): void {
    const member = this.memberOn(replica);
    const isVoter = member?.isLearner === false && !this.#absences.isReplaceable(member.id);
    this.#expect(!isVoter, `leave() resolved on ${replica.name}, which is a voter`);
  }

  /** Called when a running replica has stopped its member, before it discards the intact data. */
  retiring({ name }: Replica, { identity: { memberId } }: Member): void {
    this.#context.tally('seats given up');
    this.#context.trace.add(`${name} discards its data`);
    const isRemoved = !this.isMember(memberId) && this.#removed.has(memberId);
    this.#expect(isRemoved, `${name} discards its data, but is still a member`);
  }

  #advance(index: number, members: readonly MemberRecord[]): void {
    const voterCount = votersIn(this.#latest.members).length;
    if (voterCount !== votersIn(members).length) this.#previousVoterCount = voterCount;
    const target = this.#target;
    const { isFormed } = this;
    const previous = this.#latest.members;
    const [before, after] = [votersIn(previous), votersIn(members)];
    this.#latest = { index, members };
    this.isFormed ||= after.length >= target;
    const isAdded = members.some(({ id }) => !previous.some((member) => member.id === id));
    if (before.join() === after.join() && !isAdded) return;
    this.#context.injector.recovering();
    const voters = members.filter(({ isLearner }) => !isLearner);
    this.#context.trace.add(`the voters are ${namesOf(voters)}, of ${members.length} members`);
    if (!isFormed) return;
    const isMovable = (id: MemberId): boolean => this.#movable.has(this.#volumeOf(id));
    const isVacant =
      Math.min(before.length, after.length) < target ||
      [...before, ...after].some((id) => this.#absences.isReplaceable(id) || isMovable(id));
    this.#expect(isVacant || !isAdded, 'a replica was added although no seat was vacant');
    this.#expect(isVacant || after.length <= target, 'a replica was promoted although no seat was vacant');
    const wrongCount = `there are ${after.length} voters instead of ${target}`;
    this.#expect(after.length <= target + 1, wrongCount);
    for (const id of before.filter((one) => !after.includes(one))) {
      (isMovable(id) ? this.#handedOver : this.#replaced)();
      const volume = this.#volumeOf(id);
      const hasLostData = this.#deletedMs.has(volume!) || volume?.defect !== undefined;
      this.#expect(after.length >= target - 1 || hasLostData, wrongCount);
      const text = `voter ${formatId(id)} was removed without a successor, although it was not absent for long`;
      this.#expect(after.length >= target || this.#absences.isReplaceable(id), text);
    }
  }

  #volumeOf(id: MemberId): Volume | undefined {
    return this.#homes.get(id)?.volume;
  }

  #expect(condition: boolean, violation: string): void {
    if (!condition && !this.#context.cluster.network.isForked) this.#context.scheduler.report(violation);
  }
}

/** Names the zone of a spare that has at least two seats fewer than another. */
export function unevenZones(voters: readonly Replica[], replicas: readonly Replica[]): string | undefined {
  const seatsMax = Math.max(...voters.map(({ spec }) => countIn(spec.zone, voters)));
  return replicas.find((one) => !voters.includes(one) && countIn(one.spec.zone, voters) <= seatsMax - 2)?.spec.zone;
}

export function countIn(zone: string | undefined, replicas: readonly Replica[]): number {
  return replicas.filter(({ spec }) => spec.zone === zone).length;
}

export function votersIn(members: readonly MemberRecord[]): MemberId[] {
  return members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
}
