/**
 * Discovers the cluster on a member's first startup (`--bootstrap-expect`, `--join`). Polls the
 * peers until it can either bootstrap a new cluster or join a running one. It never bootstraps
 * while it sees a running cluster or is contacted by one, and it writes only the discovery file.
 * A replica of a fleet stays here for as long as it has no seat.
 */

import { isAtLeast, release } from '@quorate/apply';
import type { Clock } from '@quorate/base';
import { type Backoff, backoffDelayMs, formatId, noMember, randomId, sleep, unlessAborted } from '@quorate/base';
import {
  BootstrapPeer,
  type BootstrapProposal,
  BootstrapState,
  type PeerJoinResponse,
  type PeerMember,
  Status,
} from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import { type SettingNames, settingNamesOf } from '../common/setting-names.ts';
import { StartError } from '../common/start-error.ts';
import type { DiscoverySettings, InitialMember, MemberConfig } from '../config.ts';
import { unknownEpoch } from '../membership/epoch.ts';
import { computeMemberId, initialClusterId, isBootstrappedBy, isVoterReplacementId } from '../membership/member-ids.ts';
import { twoClustersAdvice } from '../peers/peer-server.ts';
import type { DiscoveryPeers, PeerIdentity, RemoteInfo } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import { type AgreementView, nextStep, type Promised } from './agreement.ts';
import { type DiscoveryRecord, markNewReplica, readDiscoveryFile, writeDiscoveryFile } from './discovery-file.ts';
import type { FleetHost } from './fleet-host.ts';
import { InitialVoters } from './initial-voters.ts';
import { isReplacedBy, type Joiner } from './join-rules.ts';
import {
  currentMembers,
  describeMember,
  foreignMemberMessage,
  isForeign,
  isSameCluster,
  type KnownCluster,
} from './lineage.ts';
import { type FoundReplica, PeerSearch, type SearchResult } from './peer-search.ts';
import { sharesAddress } from './seat-rules.ts';
import { WaitingLog } from './waiting-log.ts';

/** The identity and initial membership of a new member. */
export interface NewMember {
  readonly identity: PeerIdentity;
  /** Initial members of the new cluster. Undefined if the member joins with an empty log. */
  readonly founders: readonly InitialMember[] | undefined;
}

/** `renewed` means that discovery must start over, because the directory has a new incarnation. */
type Outcome = NewMember | 'renewed';

/** Delay between discovery rounds. It grows while the reason for waiting stays the same. */
const roundBackoff: Backoff = { initialMs: 250, maxMs: 2_000, factor: 1.2 };
/** Timeout for a join request, including the leader's membership changes. */
const joinTimeoutMs = 15_000;

/**
 * Resolves once the member has an identity, without a timeout. Rejects with StartError if the
 * cluster rejects the member permanently, or with the abort reason of Runtime.startSignal.
 */
export async function discover(config: MemberConfig, runtime: Runtime, fleet?: FleetHost): Promise<NewMember> {
  const { disk, random, peers } = runtime;
  if (peers.discovery === undefined || config.discovery === undefined) throw new StartError('this member has no peers');
  const stored = await readDiscoveryFile(disk);
  const isFleet = config.discovery.fleet !== undefined;
  const record = isFleet
    ? await claimDirectory(stored, config, runtime)
    : (stored ?? { incarnation: randomId(random) });
  // The incarnation must be durable before peers see it.
  await writeDiscoveryFile(disk, record);
  const outcome = await new Discovery(config, config.discovery, runtime, peers.discovery, record, fleet).run();
  return outcome === 'renewed' ? discover(config, runtime, fleet) : outcome;
}

/**
 * Returns the record of a fleet's replica. A directory that was written at another address may be
 * one of several copies, so it counts as new, and gets a new incarnation.
 */
async function claimDirectory(
  stored: DiscoveryRecord | undefined,
  config: MemberConfig,
  { disk, random }: Runtime,
): Promise<DiscoveryRecord> {
  const peerUrls = ownUrlsOf(config);
  if (stored?.peerUrls?.join() === peerUrls.join()) return stored;
  await markNewReplica(disk);
  // The other initial members may be waiting for this incarnation.
  if (stored?.promised !== undefined && stored.clusterId === undefined) return { ...stored, peerUrls };
  return { ...stored, peerUrls, promised: undefined, incarnation: randomId(random) };
}

/** Returns the peer URLs that the member advertises, in sorted order. */
export function ownUrlsOf({ name, initialCluster }: MemberConfig): string[] {
  return [...(initialCluster.find((member) => member.name === name)?.peerUrls ?? [])].sort();
}

/** Returns how the member introduces itself to its peers. */
export function ownPeerOf(config: MemberConfig, incarnation: bigint): BootstrapPeer {
  const { name, discovery } = config;
  return BootstrapPeer.create({ name, peerUrls: ownUrlsOf(config), incarnation, zone: discovery?.fleet?.zone ?? '' });
}

class Discovery {
  readonly #config: MemberConfig;
  readonly #settings: DiscoverySettings;
  readonly #runtime: Runtime;
  readonly #fleet: FleetHost | undefined;
  readonly #names: SettingNames;
  readonly #peers: DiscoveryPeers;
  readonly #own: BootstrapPeer;
  readonly #search: PeerSearch;
  readonly #calls: ClusterCalls;
  readonly #log: WaitingLog;
  /** Only set in a fleet. */
  readonly #initialVoters: InitialVoters | undefined;
  #record: DiscoveryRecord;
  /** This member and the others without data that it reached in the last round. */
  #seen: BootstrapPeer[] = [];
  #reason = '';
  #retries = 0;
  /** The other cluster that was last reported. */
  #foreignClusterId = 0n;

  constructor(
    config: MemberConfig,
    settings: DiscoverySettings,
    runtime: Runtime,
    peers: DiscoveryPeers,
    record: DiscoveryRecord,
    fleet: FleetHost | undefined,
  ) {
    this.#config = config;
    this.#settings = settings;
    this.#runtime = runtime;
    this.#fleet = fleet;
    this.#names = settingNamesOf(runtime);
    this.#peers = peers;
    this.#record = record;
    this.#own = ownPeerOf(config, record.incarnation);
    this.#search = new PeerSearch({ own: this.#own, peers, findPeers: runtime.findPeers });
    this.#calls = new ClusterCalls(runtime.clock);
    this.#log = new WaitingLog(runtime);
    this.#initialVoters = settings.fleet && new InitialVoters(runtime.clock, record.met);
  }

  async run(): Promise<Outcome> {
    const { clock, startSignal } = this.#runtime;
    this.#peers.listen({
      state: () => this.#state(),
      calledFrom: (urls) => this.#search.calledFrom(urls),
      calledByCluster: (caller) => this.#calls.record(caller),
    });
    for (;;) {
      startSignal?.throwIfAborted();
      const found = await this.#search.look(
        [...(this.#record.promised?.founding.founders ?? []), { peerUrls: [...(this.#fleet?.voterUrls() ?? [])] }],
        this.#initialVoters?.recentlySeen,
      );
      startSignal?.throwIfAborted();
      const { running } = found;
      const start = running.length > 0 ? await this.#join(running) : await this.#tryBootstrap(found);
      if (start !== undefined) return start;
      await sleep(clock, backoffDelayMs(roundBackoff, this.#retries), startSignal);
      startSignal?.throwIfAborted();
    }
  }

  #waitFor(reason: string): void {
    this.#retries = reason === this.#reason ? this.#retries + 1 : 0;
    this.#reason = reason;
    this.#log.waits(reason);
  }

  #state(): BootstrapState {
    const { initialClusterToken: token } = this.#config;
    const { expected, isStatic = false } = this.#settings;
    const promise = this.#record.promised?.founding;
    const acceptsUniqueClusterId = !isStatic;
    return BootstrapState.create({
      own: this.#own,
      expected,
      token,
      seen: this.#seen.map(({ incarnation }) => incarnation),
      promise,
      acceptsUniqueClusterId,
      clusterId: this.#clusterId,
      knownUrls: this.#knownUrls(),
    });
  }

  /** The cluster that this replica of a fleet belongs to, or 0n. */
  get #clusterId(): bigint {
    return this.#record.clusterId ?? this.#fleet?.confirmedCluster()?.clusterId ?? 0n;
  }

  /** What this replica of a fleet last knew about its cluster. */
  get #cluster(): KnownCluster {
    return this.#fleet?.confirmedCluster() ?? this.#recordedCluster;
  }

  get #recordedCluster(): KnownCluster {
    const { clusterId = 0n, epoch = unknownEpoch, knownMembers: members = [] } = this.#record;
    return { clusterId, epoch, members };
  }

  /** Names the last known voters, whose disks have the data. */
  #describeVoters(): string[] {
    const voters = this.#cluster.members.filter(({ isLearner, peerUrls }) => !isLearner && peerUrls.length > 0);
    const names = voters.map(({ name, peerUrls }) => `${name} (${peerUrls.join()})`);
    return names.length === 0
      ? []
      : [`the last known voters, whose directories have the data, are ${names.join(', ')}`];
  }

  /** The addresses in `join` may all belong to spares, which therefore pass on the URLs that they know. */
  #knownUrls(): string[] {
    const fleet = this.#fleet;
    if (fleet === undefined) return [];
    return this.#clusterId === 0n ? this.#seen.flatMap(({ peerUrls }) => peerUrls) : [...fleet.voterUrls()];
  }

  /** Takes one step toward bootstrapping. Returns undefined until the members have agreed. */
  async #tryBootstrap({ others, blockers }: SearchResult): Promise<NewMember | undefined> {
    await this.#recordMet(others);
    this.#seen = [this.#own, ...others.map((other) => other.own!)];
    const caller = this.#calls.recentCaller;
    if (caller !== undefined) {
      this.#waitFor(
        `a member of an existing cluster is connecting to this address from ${caller}, so no new cluster is bootstrapped. To join it, add ` +
          `one of its members to ${this.#names.join}; if it has lost quorum, recover it first. If it is obsolete, stop its members`,
      );
      return undefined;
    }
    const own = { ...this.#state(), own: this.#own };
    const client = [own, ...others].find(({ clusterId }) => clusterId !== 0n);
    if (client !== undefined) {
      const cluster = `${client.own!.name} belongs to cluster ${formatId(client.clusterId)}`;
      this.#waitFor(
        [`${cluster}, but none of its voters is reachable`, ...this.#describeVoters(), ...blockers].join('; '),
      );
      return undefined;
    }
    if (this.#settings.expected === 0) {
      this.#waitFor(`no running member of the cluster found; ${blockers.join('; ')}`);
      return undefined;
    }
    const view: AgreementView = { own, promised: this.#record.promised, others, blockers, names: this.#names };
    const step = this.#initialVoters?.nextStep(view) ?? nextStep(view);
    if (step.at === 'wait') this.#waitFor(step.reason);
    else if (!this.#calls.hasListenedLongEnough) this.#retries = 0;
    else if (step.at === 'promise') await this.#write({ ...this.#record, promised: step.promised });
    else return this.#bootstrap(step.founding);
    return undefined;
  }

  /** Persists the replicas that may bootstrap without this one once it reports having seen them. */
  async #recordMet(others: readonly BootstrapState[]): Promise<void> {
    if (this.#initialVoters === undefined || this.#clusterId !== 0n) return;
    const { met: recorded = [] } = this.#record;
    const reached = others.map((other) => other.own!);
    if (reached.every((one) => recorded.some(({ peerUrls }) => peerUrls.join() === one.peerUrls.join()))) return;
    const all = [...this.#initialVoters.recentlySeen, ...reached];
    const byUrls = new Map(all.map(({ name, peerUrls }) => [peerUrls.join(), { name, peerUrls }]));
    await this.#write({ ...this.#record, met: [...byUrls.values()] });
  }

  #bootstrap({ founders: initialMembers, uniqueClusterId }: BootstrapProposal): NewMember {
    const { initialClusterToken: token } = this.#config;
    const names = initialMembers.map(({ name }) => name).join();
    const clusterId = initialClusterId(initialMembers, token, uniqueClusterId);
    const fields = { members: names, cluster: formatId(clusterId), uniqueClusterId };
    this.#runtime.logger.info('all members agreed; bootstrapping a new cluster', fields);
    const { peerUrls, incarnation } = this.#own;
    return {
      identity: { clusterId, memberId: computeMemberId(peerUrls, token), incarnation },
      founders: initialMembers,
    };
  }

  /** Requests a member ID from the running cluster. Returns undefined if it must be retried. */
  async #join(found: readonly FoundReplica[]): Promise<Outcome | undefined> {
    const own = found.filter(({ clusterId }) => this.#clusterId === 0n || clusterId === this.#clusterId);
    if (own.length === 0) {
      this.#waitFor(
        `this replica belongs to cluster ${formatId(this.#clusterId)}, but found cluster ${formatId(found[0]!.clusterId)}. ` +
          `To join that one, start the replica with an empty ${this.#names.dataDir}`,
      );
      return undefined;
    }
    this.#warnOfForeign(found.find((info) => !own.includes(info)));
    const current = this.#fleet === undefined ? own : currentMembers(own, this.#cluster.epoch);
    if (current.length === 0) {
      const reason =
        `the member at ${own[0]!.url} is not followed, because a forced recovery has superseded it, or because it may be ` +
        `a forced copy and is not in ${this.#names.join}`;
      this.#waitFor([reason, ...this.#describeVoters()].join('; '));
      return undefined;
    }
    const running = current.filter((info) => !this.#usesAbandonedList(info));
    if (running.length === 0) {
      this.#log.waits(
        'a member is running on a data directory that was missing when the others agreed to bootstrap without it: start it ' +
          'on its newer directory. If the cluster never started, move the data directories of all members aside',
      );
      return undefined;
    }
    const newest = running.reduce((best, info) => (info.appliedIndex > best.appliedIndex ? info : best));
    const foreign = running.find((info) => isForeign(newest, info));
    if (foreign !== undefined) {
      const ids = [newest, foreign].map(describeMember).join(' and ');
      this.#waitFor(
        `the peer addresses belong to different clusters, ${ids}: stop the unwanted one, and keep all data directories`,
      );
      return undefined;
    }
    this.#assertNewEnough(newest);
    if (running.some(({ members }) => this.#isRolledBack(members))) return this.#renew();
    const known = running.find((info) => this.#voterIdIn(info) !== undefined);
    if (known !== undefined) return this.#begin(known, this.#voterIdIn(known)!);
    if (this.#fleet !== undefined) return this.#waitForSeat(this.#fleet, newest, running);
    const response = await this.#forwardToLeader(newest);
    if (typeof response === 'string') this.#waitFor(response);
    else if (response.final) throw new StartError(response.reason);
    else if (response.id !== noMember) return this.#begin(newest, response.id);
    else this.#waitFor(response.notLeader ? 'the cluster has no leader' : response.reason);
    return undefined;
  }

  #warnOfForeign(member: FoundReplica | undefined): void {
    if (member === undefined || member.clusterId === this.#foreignClusterId) return;
    const { logger, startNotices = logger } = this.#runtime;
    this.#foreignClusterId = member.clusterId;
    startNotices.warn(foreignMemberMessage, { member: describeMember(member), advice: twoClustersAdvice });
  }

  /** Waits until the leader assigns a member ID. Returns undefined if the leader is unreachable. */
  async #waitForSeat(
    fleet: FleetHost,
    cluster: RemoteInfo,
    running: readonly FoundReplica[],
  ): Promise<Outcome | undefined> {
    const { startSignal } = this.#runtime;
    fleet.found(
      [...running].sort((a, b) => a.appliedIndex - b.appliedIndex),
      this.#own,
      { ...this.#recordedCluster, clusterId: cluster.clusterId },
    );
    for (;;) {
      const seat = await (startSignal === undefined ? fleet.nextSeat() : unlessAborted(fleet.nextSeat(), startSignal));
      if (typeof seat === 'string') {
        this.#waitFor([seat, ...this.#describeVoters()].join('; '));
        return undefined;
      }
      if (this.#isRolledBack(this.#cluster.members)) return this.#renew();
      await this.#recordCluster(this.#cluster);
      fleet.recorded();
      if (seat !== noMember) return this.#begin(cluster, seat);
      this.#reason = '';
      this.#log.resolved();
    }
  }

  async #recordCluster(cluster: KnownCluster): Promise<void> {
    const recorded = this.#recordedCluster;
    if (isSameCluster(cluster, recorded)) return;
    const { clusterId, epoch, members: knownMembers } = cluster;
    const record = { ...this.#record, clusterId, epoch, knownMembers };
    await this.#write(record).catch((error: unknown) => {
      // A spare with a full disk can still serve, unless it would forget its cluster or its epoch.
      if (recorded.members.length === 0 || epoch > recorded.epoch) throw error;
      this.#runtime.logger.warn('cannot record the members of the cluster', { reason: String(error) });
      this.#record = record;
    });
  }

  /**
   * Whether this directory of a spare has since been a voter. A learner is promoted only once it has
   * a log, so the directory was restored from an older copy.
   */
  #isRolledBack(members: readonly PeerMember[]): boolean {
    const { clusterId, promised, knownMembers = [] } = this.#record;
    if (this.#fleet === undefined || clusterId === undefined || promised !== undefined) return false;
    // An initial member that joined late is recorded as a voter before it creates its log.
    return this.#voterIdIn({ members }) !== undefined && this.#voterIdIn({ members: knownMembers }) === undefined;
  }

  /** Continues as a new replica, so that the voter's ID is never used without its log and vote. */
  async #renew(): Promise<Outcome> {
    const { disk, random, logger, startNotices = logger } = this.#runtime;
    startNotices.warn(
      'the data directory was restored from before this replica had a seat; continuing as a new replica',
    );
    await markNewReplica(disk);
    await this.#write({ ...this.#record, incarnation: randomId(random) });
    return 'renewed';
  }

  /**
   * Whether the peer bootstrapped with a member list that this member has since replaced. Joining
   * it could give both lists a quorum. If the peer has a leader, joining is safe: a quorum never
   * promised the newer list.
   */
  #usesAbandonedList({ leader, members }: RemoteInfo): boolean {
    const givenUp = this.#record.promised?.givenUp ?? [];
    return leader === noMember && members.some(({ incarnation }) => givenUp.includes(incarnation));
  }

  #assertNewEnough({ neededVersion }: RemoteInfo): void {
    const { version } = this.#runtime.release ?? release;
    if (isAtLeast(version, neededVersion)) return;
    throw new StartError(
      `the cluster needs ${this.#names.program} ${neededVersion} or later, but this is ${version}: upgrade this member`,
    );
  }

  /**
   * Returns the voter ID that is bound to this data directory, if any. A learner must still contact
   * the leader, which may have been interrupted before it removed the replaced member.
   */
  #voterIdIn({ members }: Pick<RemoteInfo, 'members'>): bigint | undefined {
    const voter = members.find(({ incarnation, isLearner }) => incarnation === this.#own.incarnation && !isLearner);
    // A copy of this directory may have become that voter, at another address.
    return voter !== undefined && (this.#settings.fleet === undefined || sharesAddress(voter, this.#own))
      ? voter.id
      : undefined;
  }

  /** Sends a join request to the leader. Returns its response, or the reason for the failure. */
  async #forwardToLeader({ clusterId, leader, members }: RemoteInfo): Promise<PeerJoinResponse | string> {
    const urls = members.find(({ id }) => id === leader)?.peerUrls;
    if (urls === undefined) return 'the cluster has no leader: a quorum of its members must be running';
    const { name, peerUrls, incarnation } = this.#own;
    const joiner: Joiner = { name, peerUrls, incarnation, replaces: this.#settings.rejoins };
    const voters = members.filter(({ isLearner }) => !isLearner);
    // Leaders before 0.10.0 do not tag the ID of a voter's replacement, so infer it here too.
    const wasVoter = voters.length < this.#settings.expected || voters.some((voter) => isReplacedBy(voter, joiner));
    if (wasVoter && this.#record.wasVoter !== true) await this.#write({ ...this.#record, wasVoter });
    const request = { name, peerUrls, incarnation, replace: this.#settings.rejoins };
    const reasons: string[] = [];
    for (const url of urls) {
      try {
        return await this.#peers.join(url, { clusterId, memberId: leader }, request, joinTimeoutMs);
      } catch (error) {
        const isOld = error instanceof StatusError && error.status === Status.UNIMPLEMENTED;
        const reason = isOld ? 'it runs an earlier version that cannot admit this member: upgrade it' : String(error);
        reasons.push(`the join request to the leader at ${url} failed: ${reason}`);
      }
    }
    return reasons.join('; ');
  }

  /**
   * Starts as member `memberId` of a running cluster. If this member promised to bootstrap that
   * cluster, it writes the initial log like the other initial members, which may need it for
   * quorum.
   */
  async #begin({ clusterId, members }: RemoteInfo, memberId: bigint): Promise<NewMember> {
    const { incarnation } = this.#own;
    const identity = { clusterId, memberId, incarnation };
    const initialMembers = this.#record.promised?.founding.founders;
    const hasAllInitialMembers = initialMembers?.every((one) =>
      members.some((member) => member.incarnation === one.incarnation),
    );
    const { initialClusterToken: token } = this.#config;
    if (initialMembers !== undefined && hasAllInitialMembers && isBootstrappedBy(clusterId, initialMembers, token)) {
      return { identity, founders: initialMembers };
    }
    // Clear the promise, or a restart would mistake the empty log for an interrupted bootstrap.
    const wasVoter = this.#record.wasVoter === true || isVoterReplacementId(memberId);
    await this.#write({ ...this.#record, promised: undefined, wasVoter });
    this.#runtime.logger.info('joining the cluster', { cluster: formatId(clusterId), member: formatId(memberId) });
    return { identity, founders: undefined };
  }

  async #write(record: DiscoveryRecord & { readonly promised?: Promised | undefined }): Promise<void> {
    await writeDiscoveryFile(this.#runtime.disk, record);
    this.#record = record;
  }
}

/** Members redial an unreachable peer at least once per second. */
const listenMs = 1_500;
/** Covers a caller whose connection attempt times out (5 s) before it redials. */
const rememberMs = 10_000;
/** Limits the caller's address, which is untrusted input that gets logged. */
const callerLengthMax = 200;

class ClusterCalls {
  readonly #clock: Clock;
  readonly #startedMs: number;
  #last: { readonly caller: string; readonly atMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedMs = clock.nowMs();
  }

  /** Whether a running cluster would have connected to this member by now. */
  get hasListenedLongEnough(): boolean {
    return this.#clock.nowMs() - this.#startedMs >= listenMs;
  }

  /** The address of a cluster member that connected recently. */
  get recentCaller(): string | undefined {
    const last = this.#last;
    return last !== undefined && this.#clock.nowMs() - last.atMs < rememberMs ? last.caller : undefined;
  }

  /**
   * Keeps the same caller for as long as it keeps connecting, so that the logged reason is stable.
   */
  record(address: string): void {
    const caller = address.slice(0, callerLengthMax);
    const nowMs = this.#clock.nowMs();
    const last = this.#last;
    if (last === undefined || last.caller === caller || nowMs - last.atMs >= listenMs)
      this.#last = { caller, atMs: nowMs };
  }
}
