/**
 * Discovery for a replica without data. It adds what only a fleet needs: more replicas than voters
 * may start at once, a directory may be a copy, and a replica waits for a seat instead of asking
 * to join. `FleetReplica` runs the rounds.
 */
import { noMember, randomId } from '@quorate/base';
import {
  type AgreementStep,
  type AgreementView,
  assertCanDiscover,
  currentMembers,
  Discovery,
  type DiscoveryRecord,
  type FormationConfig,
  type FoundReplica,
  isSameCluster,
  type KnownCluster,
  markNewReplica,
  ownUrlsOf,
  type PeerSearch,
  type RunningCluster,
  readDiscoveryFile,
  type SearchResult,
  writeDiscoveryFile,
} from '@quorate/formation';
import type { BootstrapPeer, BootstrapState, PeerMember } from '@quorate/proto';
import type { MemberConfig, NewMember, RemoteInfo, Runtime } from '@quorate/server';
import { InitialVoters } from './initial-voters.ts';
import { sharesAddress } from './seat-rules.ts';

/** What the replica has learned from its reports, which continue during discovery. */
export interface ReportedCluster {
  /** The cluster as its leader last confirmed it to this process, if it has. */
  readonly confirmedCluster: KnownCluster | undefined;
  /** The peer URLs of the members that the replica reports to. */
  readonly voterUrls: readonly string[];
}

/** A running cluster in which the replica has no seat yet. */
export interface FoundCluster extends RunningCluster {
  /** What the directory says about it. */
  readonly recorded: KnownCluster;
}

const supersededAdvice =
  'Start the recovered voters. Only if you mean to return to the older data, stop this replica, keep its directory, ' +
  'and start it with an empty data directory';

/** `renewed` means that discovery must start over, because the directory has a new incarnation. */
export class FleetDiscovery extends Discovery<FoundCluster | 'renewed'> {
  readonly #reported: ReportedCluster;
  readonly #initialVoters: InitialVoters;

  /** Claims the directory, and starts responding to peers. */
  static async start(config: FormationConfig, runtime: Runtime, reported: ReportedCluster): Promise<FleetDiscovery> {
    assertCanDiscover(config, runtime);
    const record = await claimDirectory(await readDiscoveryFile(runtime.disk), config, runtime);
    // The incarnation must be durable before peers see it.
    await writeDiscoveryFile(runtime.disk, record);
    const discovery = new FleetDiscovery(config, runtime, record, reported);
    discovery.listen();
    return discovery;
  }

  private constructor(config: FormationConfig, runtime: Runtime, record: DiscoveryRecord, reported: ReportedCluster) {
    super(config, runtime, record);
    this.#reported = reported;
    this.#initialVoters = new InitialVoters(runtime.clock, record.met);
  }

  /** Logs why no leader has confirmed the last report. */
  waitForLeader(reason: string): void {
    this.waitFor([reason, ...this.describeVoters()].join('; '));
  }

  /** Durably records the cluster that the leader has just confirmed, unless that shows a rollback. */
  async recordConfirmation(): Promise<'recorded' | 'renewed'> {
    if (this.#isRolledBack(this.cluster.members)) return this.#renew();
    await this.#recordCluster(this.cluster);
    return 'recorded';
  }

  /** Takes the member ID that the leader has assigned. Returns undefined if it is 0n, which means none. */
  async takeSeat({ newest }: FoundCluster, memberId: bigint): Promise<NewMember | undefined> {
    if (memberId !== noMember) return this.begin(newest, memberId);
    this.stopWaiting();
    return undefined;
  }

  protected override get clusterId(): bigint {
    return this.record.clusterId ?? this.#reported.confirmedCluster?.clusterId ?? 0n;
  }

  protected override get cluster(): KnownCluster {
    return this.#reported.confirmedCluster ?? this.recordedCluster;
  }

  protected override look(search: PeerSearch, promised: readonly BootstrapPeer[]): Promise<SearchResult> {
    // A promise that was made at another address names the peers of the original.
    const isOwn = promised.some((one) => one.incarnation === this.own.incarnation && sharesAddress(one, this.own));
    const voters = { peerUrls: this.#reported.voterUrls };
    return search.look([], [...this.#initialVoters.recentlySeen, ...(isOwn ? promised : []), voters]);
  }

  /** The addresses in `join` may all belong to spares, which therefore pass on the URLs that they know. */
  protected override knownUrls(): string[] {
    return this.clusterId === 0n ? this.seen.flatMap(({ peerUrls }) => peerUrls) : [...this.#reported.voterUrls];
  }

  protected override async tryBootstrap(found: SearchResult): Promise<NewMember | undefined> {
    await this.#recordMet(found.others);
    return super.tryBootstrap(found);
  }

  protected override nextStep(view: AgreementView): AgreementStep {
    return this.#initialVoters.nextStep(view);
  }

  protected override selectCurrent(members: readonly FoundReplica[]): readonly FoundReplica[] {
    const current = currentMembers(members, this.cluster.epoch);
    if (current.length > 0) return current;
    const listed = members.find(({ isListed }) => isListed);
    const { url } = listed ?? members[0]!;
    const reason = `the member at ${url} is not followed, because a forced recovery or a restore has superseded it`;
    this.waitForLeader(
      listed === undefined
        ? `${reason}, or because it may be a forced or restored copy and is not in ${this.names.join}`
        : `${reason}. ${supersededAdvice}`,
    );
    return [];
  }

  protected override join(cluster: RunningCluster): Promise<NewMember | FoundCluster | 'renewed' | undefined> {
    return cluster.running.some(({ members }) => this.#isRolledBack(members)) ? this.#renew() : super.join(cluster);
  }

  /** The leader assigns an ID in its response to a report, so discovery only returns the cluster. */
  protected override async requestId(cluster: RunningCluster): Promise<FoundCluster> {
    return { ...cluster, recorded: { ...this.recordedCluster, clusterId: cluster.newest.clusterId } };
  }

  protected override voterIdIn({ members }: Pick<RemoteInfo, 'members'>): bigint | undefined {
    const voter = members.find(({ incarnation, isLearner }) => incarnation === this.own.incarnation && !isLearner);
    // A copy of this directory may have become that voter, at another address.
    return voter !== undefined && sharesAddress(voter, this.own) ? voter.id : undefined;
  }

  /** Persists the replicas that may bootstrap without this one once it reports having seen them. */
  async #recordMet(others: readonly BootstrapState[]): Promise<void> {
    if (this.clusterId !== 0n) return;
    const { met: recorded = [] } = this.record;
    const reached = others.map((other) => other.own!);
    if (reached.every((one) => recorded.some(({ peerUrls }) => peerUrls.join() === one.peerUrls.join()))) return;
    const all = [...this.#initialVoters.recentlySeen, ...reached];
    const byUrls = new Map(all.map(({ name, peerUrls }) => [peerUrls.join(), { name, peerUrls }]));
    await this.write({ ...this.record, met: [...byUrls.values()] });
  }

  async #recordCluster(cluster: KnownCluster): Promise<void> {
    const recorded = this.recordedCluster;
    if (isSameCluster(cluster, recorded)) return;
    const { clusterId, epoch, members: knownMembers } = cluster;
    const record = { ...this.record, clusterId, epoch, knownMembers };
    await this.write(record).catch((error: unknown) => {
      // A spare with a full disk can still serve, unless it would forget its cluster or its epoch.
      if (recorded.members.length === 0 || epoch > recorded.epoch) throw error;
      this.runtime.logger.warn('cannot record the members of the cluster', { reason: String(error) });
      this.record = record;
    });
  }

  /**
   * Whether this directory of a spare has since been a voter. A learner is promoted only once it has
   * a log, so the directory was restored from an older copy.
   */
  #isRolledBack(members: readonly PeerMember[]): boolean {
    const { clusterId, promised, knownMembers = [] } = this.record;
    if (clusterId === undefined || promised !== undefined) return false;
    // An initial member that joined late is recorded as a voter before it creates its log.
    return this.voterIdIn({ members }) !== undefined && this.voterIdIn({ members: knownMembers }) === undefined;
  }

  /** Continues as a new replica, so that the voter's ID is never used without its log and vote. */
  async #renew(): Promise<'renewed'> {
    const { disk, random, logger, startNotices = logger } = this.runtime;
    startNotices.warn(
      'the data directory was restored from before this replica had a seat; continuing as a new replica',
    );
    await markNewReplica(disk);
    await this.write({ ...this.record, incarnation: randomId(random) });
    return 'renewed';
  }
}

/**
 * Returns the replica's record. A directory that was written at another address may be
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
  if (stored?.promised !== undefined && stored.clusterId === undefined) return { ...stored, peerUrls, met: undefined };
  return { ...stored, peerUrls, met: undefined, promised: undefined, incarnation: randomId(random) };
}
