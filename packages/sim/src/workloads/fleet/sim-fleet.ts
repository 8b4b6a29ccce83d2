/**
 * The hosts of a simulated fleet and the invariants of its seats:
 *
 * - There is only ever one cluster, and each member ID has one data directory.
 * - The number of voters stays within one of the target.
 * - A voter loses its seat only to a handover, a lost disk, repeated failures or an absence of the
 *   grace period, and no replica gets a copy of the data for any other reason.
 * - A replica does not open without a quorum, nor a new one while a voter is gone.
 * - A replica discards its data only after its removal is committed.
 */
import { formatId, type MemberId, type Random } from '@quorate/base';
import { type MemberRecord, type Message, MessageType } from '@quorate/proto';
import { type FleetSettings, type Member, requestTimeoutMs } from '@quorate/server';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { MarkReached } from '../../cluster/sometimes.ts';
import { Volume } from '../../cluster/volume.ts';
import { calmOf } from '../topology/calm.ts';
import { EmbeddedTopology } from '../topology/embedded-topology.ts';
import type { HostedApp } from '../topology/hosted-app.ts';
import type { WorkloadContext } from '../workload.ts';
import { checkReadiness } from './readiness-check.ts';
import { type HostFleet, ReplicaHost } from './replica-host.ts';

const pollMs = 50;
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

export interface HostOptions {
  readonly processCount?: number;
  /** Whether its name sorts before the usual ones. */
  readonly sortsFirst?: boolean;
}

export class SimFleet implements HostFleet {
  readonly cluster: SimCluster;
  readonly site: EmbeddedTopology;
  readonly settings: FleetSettings;
  /** The hosts that exist, oldest first. */
  readonly hosts: ReplicaHost[] = [];
  /** Whether faults can hit all hosts. Afterward, `cluster.members` has only those with a seat. */
  isDisturbed = true;
  /** Called once after the next handover of a leaving voter. */
  afterHandover: (() => void) | undefined;
  /** Called when a member starts and when the member list changes. */
  onStep: (() => void) | undefined;
  /** If set, the only hosts that `join` resolves to. */
  listed: readonly ReplicaHost[] | undefined;
  /** Whether `join` names only a few hosts, instead of resolving to all. */
  readonly #hasSeeds: boolean;
  /** Share of the hosts on which two processes share the directory. */
  readonly #sharedPercent: number;
  readonly #random: Random;
  /** When each host that has left exits. Until then, it is a client. */
  readonly #exitMs = new Map<ReplicaHost, number>();
  readonly #replaced: MarkReached;
  readonly #handedOver: MarkReached;
  #hostCount = 0;
  /** When one of `quorumMessages` was last sent or delivered. A quorum needs at least one. */
  #followedAtMs = Number.NEGATIVE_INFINITY;
  #clusterId: bigint | undefined;
  readonly #incarnations = new Map<MemberId, bigint>();
  /** The most recent member list that any member has applied. */
  #latest: { readonly index: number; readonly members: readonly MemberRecord[] } = { index: 0, members: [] };
  readonly #removed = new Set<MemberId>();
  /** The members that may lose their seat without a successor being promoted first. */
  readonly #replaceable = new Set<MemberId>();
  /** When the disk of each member was destroyed. */
  readonly #lostMs = new Map<MemberId, number>();
  /** For how long in total each member has been down or cut off from another member. */
  readonly #absentMs = new Map<MemberId, number>();
  /** How often each member has become absent, and when it last was. */
  readonly #outages = new Map<MemberId, { readonly count: number; readonly atMs: number }>();
  /** The highest index that each member has acknowledged, and when it last had no reason to acknowledge more. */
  readonly #acknowledged = new Map<MemberId, { readonly index: number; readonly atMs: number }>();

  constructor(context: WorkloadContext, settings: FleetSettings) {
    const { cluster, random } = context;
    this.site = new EmbeddedTopology(context, 'fleet');
    this.#random = random;
    this.#replaced = cluster.sometimes.declare('fleet: an absent voter is replaced', 5);
    this.#handedOver = cluster.sometimes.declare('fleet: a voter hands over its seat', 20);
    this.#sharedPercent = pick(random, [0, 0, 50]);
    this.cluster = cluster;
    this.settings = settings;
    this.#hasSeeds = chance(random, 30);
    cluster.members.length = 0;
    const observe = ({ type }: Message): void => {
      if (quorumMessages.has(type)) this.#followedAtMs = cluster.scheduler.nowMs;
    };
    cluster.network.onSent(observe);
    cluster.network.onDelivered(observe);
    cluster.network.onDelivered(({ type, from, index, reject }) => {
      if (type === MessageType.MSG_APP_RESP && !reject && index > (this.#acknowledged.get(from)?.index ?? 0))
        this.#acknowledged.set(from, { index, atMs: cluster.scheduler.nowMs });
    });
    this.#poll();
  }

  /** The hosts that are not about to leave. */
  get staying(): ReplicaHost[] {
    return this.hosts.filter(({ isLeaving }) => !isLeaving);
  }

  /** The hosts that run the voters of the most recent member list. */
  get voterHosts(): ReplicaHost[] {
    const ids = votersIn(this.#latest.members);
    return this.hosts.filter(({ sim }) => ids.includes(sim.running?.identity.memberId ?? 0n));
  }

  /** Whether every seat is filled, and all its holders are running, connected and agree on that. */
  get isIntact(): boolean {
    const { voterHosts: hosts } = this;
    const ids = votersIn(this.#latest.members);
    const agrees = ({ sim }: ReplicaHost): boolean =>
      sim.serving !== undefined && votersIn(sim.serving.state.members.records()).join() === ids.join();
    const isFull = hosts.length === ids.length && ids.length >= this.settings.voters;
    return isFull && hosts.every((host) => agrees(host) && this.#isConnected(host));
  }

  /** Whether no handover is in progress, or could be decided from an earlier absence. */
  get isIdle(): boolean {
    return this.#latest.members.length === this.settings.voters && this.isIntact;
  }

  /** Whether the most recent member list has the address of `host`. */
  isMember({ sim }: ReplicaHost): boolean {
    return this.#latest.members.some(({ peerUrls }) => peerUrls.includes(sim.url));
  }

  /** Call only while the fleet is idle. From then on, earlier absences justify no handover. */
  forgetAbsences(): void {
    this.#absentMs.clear();
    this.#outages.clear();
    this.#replaceable.clear();
  }

  /** Starts a host with an empty disk. Names sort in no relation to their age. */
  addHost({ processCount, sortsFirst = false }: HostOptions = {}): ReplicaHost {
    const name = `${sortsFirst ? 'a0' : 'mzafrc'[this.#hostCount % 6]}${++this.#hostCount}`;
    const host = new ReplicaHost(name, this, processCount ?? (chance(this.#random, this.#sharedPercent) ? 2 : 1));
    this.hosts.push(host);
    this.#selectMembers();
    this.site.add(host);
    return host;
  }

  /** Takes a host away for good, with its disk. */
  removeHost(host: ReplicaHost): void {
    this.loseDisk(host);
    this.site.remove(host);
    this.hosts.splice(this.hosts.indexOf(host), 1);
    this.#selectMembers();
  }

  loseDisk(host: ReplicaHost): void {
    const { sim } = host;
    host.losePower();
    sim.volume = new Volume();
    host.hasJoined = false;
    host.diskCreatedMs = this.cluster.scheduler.nowMs;
    if (sim.id !== undefined && !this.#lostMs.has(sim.id)) this.#lostMs.set(sim.id, host.diskCreatedMs);
    for (const { id, peerUrls } of this.#latest.members) if (peerUrls.includes(sim.url)) this.#replaceable.add(id);
  }

  resolve(): readonly string[] {
    const { hosts } = this;
    const listed = this.#hasSeeds
      ? [...hosts.slice(0, 2), ...hosts.filter((host) => host.hasJoined).slice(0, 1)]
      : hosts;
    return (this.listed ?? listed).map(({ sim }) => sim.name);
  }

  opened({ sim, hasJoined, diskCreatedMs }: ReplicaHost, sinceMs: number): void {
    this.#observe();
    const voters = votersIn(this.#latest.members);
    const violation = checkReadiness(sim.name, diskCreatedMs, voters, (id) => this.#lostMs.get(id));
    if (violation !== undefined && !hasJoined) this.cluster.scheduler.report(violation);
    // A read lease, which ends within an election timeout, confirms a read without a message.
    const { localReads, electionMs } = this.cluster.config;
    if (this.#followedAtMs < sinceMs - (localReads ? electionMs : 0))
      this.cluster.scheduler.report(`${sim.name} opened although the cluster had no quorum`);
  }

  started({ sim }: ReplicaHost, { identity }: Member): void {
    const { clusterId, memberId, incarnation } = identity;
    this.#clusterId ??= clusterId;
    if (clusterId !== this.#clusterId) this.cluster.scheduler.report(`${sim.name} is in a second cluster`);
    if ((this.#incarnations.get(memberId) ?? incarnation) !== incarnation) {
      this.cluster.scheduler.report(`${sim.name} runs member ${formatId(memberId)} on a second data directory`);
    }
    this.#incarnations.set(memberId, incarnation);
    // The leader can see an outage that falls between two polls.
    this.#countAbsence(memberId, 4 * pollMs);
    this.onStep?.();
  }

  /** Faults can hide a spare from the leader, so only a seed without them checks this. */
  keptSeat({ sim }: ReplicaHost): void {
    const { nowMs } = this.cluster.scheduler;
    const spare = this.staying.find((host) => host.sim.running === undefined && host.openedMs < nowMs - knownSpareMs);
    if (spare === undefined || calmOf(this.cluster)?.isInEffect !== true) return;
    this.cluster.scheduler.report(
      `leave() resolved on ${sim.name} without a handover, although ${spare.sim.name} is a spare`,
    );
  }

  retiring({ sim }: ReplicaHost, { identity }: Member): void {
    this.#observe();
    this.site.context.tally('seats given up');
    this.cluster.trace.add(`${sim.name} discards its data`);
    if (!this.#removed.has(identity.memberId))
      this.cluster.scheduler.report(`${sim.name} discards its data, but is still a member`);
  }

  #poll(): void {
    this.cluster.scheduler.after(pollMs, () => this.#poll());
    this.#observe();
    const running = this.hosts.filter(({ sim, apps }) => sim.running !== undefined && !apps.some(isPausedOwner));
    const healthy = running.filter((host) => this.#isConnected(host, running)).map(({ sim }) => sim.id);
    for (const { id } of this.#latest.members)
      if (this.#isStalled(id) || !healthy.includes(id)) this.#countAbsence(id, pollMs);
    for (const host of this.hosts.filter(({ isLeaving }) => isLeaving)) {
      if (host.hasLeft) this.#checkLeft(host);
      else host.leave();
    }
    if (!this.isDisturbed) this.#selectMembers();
  }

  /** A replica that has left has no seat for as long as its process runs. */
  #checkLeft(host: ReplicaHost): void {
    const { scheduler, trace } = this.cluster;
    const { name, url } = host.sim;
    const hasJustLeft = !this.#exitMs.has(host);
    const isVoter = this.#latest.members.some(
      ({ peerUrls, isLearner, id }) => peerUrls.includes(url) && !isLearner && !this.#replaceable.has(id),
    );
    if (isVoter) this.cluster.scheduler.report(`leave() resolved on ${name}, which is a voter`);
    if (hasJustLeft) {
      trace.add(`${name} has left`);
      this.site.context.tally('replicas that left');
      this.#exitMs.set(host, scheduler.nowMs + (chance(this.#random, 50) ? 0 : logUniform(this.#random, 100, 4_000)));
    }
    if (scheduler.nowMs >= this.#exitMs.get(host)! || !host.hasLeaver) this.removeHost(host);
    if (hasJustLeft) this.afterHandover?.();
  }

  #countAbsence(id: MemberId, forMs: number): void {
    const absentMs = (this.#absentMs.get(id) ?? 0) + forMs;
    this.#absentMs.set(id, absentMs);
    // The margin covers clock drift and the polling intervals.
    if (absentMs >= 0.7 * this.settings.graceMs) this.#replaceable.add(id);
    const { nowMs } = this.cluster.scheduler;
    const last = this.#outages.get(id);
    const count = (last?.count ?? 0) + Number(last === undefined || nowMs - last.atMs > pollMs);
    this.#outages.set(id, { count, atMs: nowMs });
    if (count >= 3) this.#replaceable.add(id);
  }

  #isStalled(id: MemberId): boolean {
    const { scheduler, config } = this.cluster;
    const { index = 0, atMs = scheduler.nowMs } = this.#acknowledged.get(id) ?? {};
    const isLeader = this.hosts.some(({ sim }) => sim.id === id && sim.running?.leadership.isLeader === true);
    const isLagging = index < this.#latest.index && !isLeader;
    this.#acknowledged.set(id, { index, atMs: isLagging ? atMs : scheduler.nowMs });
    return isLagging && scheduler.nowMs - atMs >= 0.7 * requestTimeoutMs(config);
  }

  /** Records the most recent member list. */
  #observe(): void {
    for (const { sim } of this.hosts) {
      const member = sim.running;
      if (member?.isServing !== true || member.appliedIndex <= this.#latest.index) continue;
      for (const id of member.state.members.removedIds()) this.#removed.add(id);
      this.#advance(member.appliedIndex, member.state.members.records());
    }
  }

  #advance(index: number, members: readonly MemberRecord[]): void {
    const { voters: target } = this.settings;
    const previous = this.#latest.members;
    const [before, after] = [votersIn(previous), votersIn(members)];
    this.#latest = { index, members };
    const added = members.filter(({ id }) => !previous.some((member) => member.id === id));
    const hasSameVoters = before.join() === after.join();
    // The initial log adds the voters one at a time, and then binds them.
    if (index < 2 * target || (hasSameVoters && added.length === 0)) return;
    this.onStep?.();
    const isVacant =
      Math.min(before.length, after.length) < target ||
      [...before, ...after].some((id) => this.#replaceable.has(id) || this.#isLeaving(id));
    if (added.length > 0 && !isVacant) this.cluster.scheduler.report('a replica was added although no seat was vacant');
    if (hasSameVoters) return;
    const names = members.filter(({ id }) => after.includes(id)).map(({ name }) => name);
    this.cluster.trace.add(`the voters are ${names.join(', ')}`);
    if (Math.abs(after.length - target) > 1)
      this.cluster.scheduler.report(`there are ${after.length} voters instead of ${target}`);
    this.#replaced(before.some((id) => !after.includes(id) && !this.#isLeaving(id)));
    this.#handedOver(before.some((id) => !after.includes(id) && this.#isLeaving(id)));
    const evicted = before.find((id) => !after.includes(id) && !this.#replaceable.has(id));
    if (evicted !== undefined && after.length < target) {
      this.cluster.scheduler.report(
        `voter ${formatId(evicted)} was removed without a successor, although it was not absent for long`,
      );
    }
    if (after.length > target && !isVacant)
      this.cluster.scheduler.report('a replica was promoted although no seat was vacant');
  }

  #isLeaving(id: MemberId): boolean {
    return this.hosts.some(({ sim, isLeaving }) => isLeaving && sim.id === id);
  }

  #isConnected({ sim }: ReplicaHost, others: readonly ReplicaHost[] = this.hosts): boolean {
    return others.every((other) => !this.cluster.network.isPartitioned(other.sim.url, sim.url));
  }

  #selectMembers(): void {
    const { members } = this.cluster;
    const hasSeat = (host: ReplicaHost): boolean => this.isMember(host);
    const hosts = this.isDisturbed || !this.hosts.some(hasSeat) ? this.hosts : this.hosts.filter(hasSeat);
    members.splice(0, members.length, ...hosts.map(({ sim }) => sim));
  }
}

function isPausedOwner({ holdsLock, isPaused }: HostedApp): boolean {
  return holdsLock && isPaused;
}

function votersIn(members: readonly MemberRecord[]): MemberId[] {
  return members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
}
