/**
 * Collects the reports of a fleet's replicas on the leader, and executes the steps of
 * seat-rules.ts one at a time. Every step and every confirmed response follows a linearizable read,
 * so a leader without a quorum changes nothing and confirms nothing.
 */
import { formatId, type MemberId, unreachable } from '@quorate/base';
import {
  ConfChangeType,
  InternalRaftRequest,
  KvError,
  MemberAttributesSet,
  type MemberRecord,
  PeerMember,
  type PeerSeatRequest,
  PeerSeatResponse,
} from '@quorate/proto';
import type { FleetSettings } from '../config.ts';
import { caughtUp } from '../consensus/read-index.ts';
import type { ClusterServer } from '../membership/cluster-server.ts';
import { sortedPeerUrls } from '../membership/peer-urls.ts';
import type { PeerIdentity } from '../peers/peer-transport.ts';
import type { SeatedMember } from '../runtime.ts';
import type { JoinServerOptions } from './join-server.ts';
import { nextSeatStep, type SeatHolder, type SeatStep } from './seat-rules.ts';

/** Interval between a replica's reports. */
export const reportIntervalMs = 1_000;
/** How long a report shows that its replica is running. */
const reportTtlMs = 3 * reportIntervalMs;
/** Maximum number of reports to keep. Further replicas are served, but are not candidates. */
const reportsMax = 1_024;
/** A learner has caught up if it has what was committed at most this long ago. */
const lagMaxMs = 1_000;

interface Report extends PeerSeatRequest {
  readonly atMs: number;
}

export class SeatKeeper implements SeatedMember {
  readonly identity: PeerIdentity;
  readonly #options: JoinServerOptions;
  readonly #cluster: ClusterServer;
  readonly #settings: FleetSettings;
  /** The last report of each incarnation since this member became the leader. */
  readonly #reports = new Map<bigint, Report>();
  /**
   * How long each member has been disconnected. Followers track it too, so that a leader change
   * does not restart the grace period. It counts ticks, so a pause of this process adds nothing.
   */
  #absentMs = new Map<MemberId, number>();
  #recentCommit = { index: 0, atMs: Number.NEGATIVE_INFINITY };
  #leaderChangedMs: number;
  #isBusy = false;

  constructor(options: JoinServerOptions, cluster: ClusterServer, identity: PeerIdentity, settings: FleetSettings) {
    const { runtime, consensus, leadership } = options;
    this.identity = identity;
    this.#options = options;
    this.#cluster = cluster;
    this.#settings = settings;
    this.#leaderChangedMs = runtime.clock.nowMs();
    leadership.onChange(() => {
      this.#reports.clear();
      this.#leaderChangedMs = runtime.clock.nowMs();
    });
    consensus.onTick(() => this.#tick());
  }

  get isVoter(): boolean {
    return this.#options.consensus.isVoter(this.identity.memberId);
  }

  view(): PeerSeatResponse {
    const { leadership, live } = this.#options;
    const members = live.isServing ? live.state.members.records().map((member) => PeerMember.create(member)) : [];
    return PeerSeatResponse.create({ leader: leadership.leader, members });
  }

  /** Rejects with KvError if the URLs are invalid or the leader has no quorum. */
  async report(request: PeerSeatRequest): Promise<PeerSeatResponse> {
    const { leadership, live, reads } = this.#options;
    const { memberId } = request;
    if (!leadership.isLeader) return this.view();
    this.#record(request);
    if (live.state.members.wasRemoved(memberId)) {
      // The replica discards its vote next, so the removal must survive a crash of this member, and
      // the read below must tell the other voters that it is committed.
      await live.state.commits.commitDurably().catch(() => {
        // A disk failure is fatal, and is reported where it occurs.
        throw new KvError('stopped');
      });
    }
    const wasMember = live.state.members.has(memberId);
    await caughtUp(reads);
    if (wasMember && !live.state.members.has(memberId)) return this.report(request);
    const serving = this.#members().filter((member) => this.#isServing(member));
    return { ...this.view(), confirmed: true, serving: serving.map(({ id }) => id) };
  }

  #record(request: PeerSeatRequest): void {
    const { live, runtime } = this.#options;
    const { replica, memberId } = request;
    if (replica === undefined) return;
    const isKnown = this.#reports.has(replica.incarnation) || live.state.members.has(memberId);
    if (!isKnown && this.#reports.size >= reportsMax) return;
    const peerUrls = sortedPeerUrls(replica.peerUrls);
    this.#reports.set(replica.incarnation, {
      ...request,
      replica: { ...replica, peerUrls },
      atMs: runtime.clock.nowMs(),
    });
  }

  #isServing({ id, isLearner, incarnation }: MemberRecord): boolean {
    if (isLearner || !this.#isConnected(id)) return false;
    const report = this.#reports.get(incarnation);
    // A new leader has no reports yet.
    return id === this.identity.memberId || this.#isRecent(report?.atMs ?? this.#leaderChangedMs);
  }

  #tick(): void {
    const { config, consensus, leadership, live, runtime } = this.#options;
    if (!live.isServing) return;
    const nowMs = runtime.clock.nowMs();
    const members = this.#members();
    const absent = members.filter(({ id }) => !this.#isConnected(id));
    this.#absentMs = new Map(absent.map(({ id }) => [id, (this.#absentMs.get(id) ?? 0) + config.heartbeatMs]));
    if (!leadership.isLeader) return;
    for (const [incarnation, { atMs }] of this.#reports) {
      const isMember = members.some((member) => member.incarnation === incarnation);
      if (!isMember && !this.#isRecent(atMs)) this.#reports.delete(incarnation);
    }
    if (nowMs - this.#recentCommit.atMs >= lagMaxMs) {
      this.#recentCommit = { index: consensus.rawNode.committedIndex, atMs: nowMs };
    }
    if (this.#isBusy || this.#nextStep() === undefined) return;
    this.#isBusy = true;
    this.#advance()
      .catch((error: unknown) => {
        if (error instanceof KvError) runtime.logger.debug('failed to change a seat', { reason: error.message });
        else runtime.onFatal(error);
      })
      .finally(() => {
        this.#isBusy = false;
      });
  }

  async #advance(): Promise<void> {
    const { reads, leadership } = this.#options;
    await caughtUp(reads);
    const step = leadership.isLeader ? this.#nextStep() : undefined;
    if (step !== undefined) await this.#take(step);
  }

  #nextStep(): SeatStep | undefined {
    const members = this.#members().map((member) => this.#holderOf(member));
    const candidates = [...this.#reports.values()]
      .filter(({ memberId, leaving, atMs }) => memberId === 0n && !leaving && this.#isRecent(atMs))
      .map(({ replica }) => replica!)
      .filter(({ incarnation }) => !members.some((member) => member.incarnation === incarnation));
    // Start at a random candidate, so that one that cannot be dialed is not chosen every time.
    const first = candidates.length > 1 ? this.#options.runtime.random.below(candidates.length) : 0;
    const rotated = [...candidates.slice(first), ...candidates.slice(0, first)];
    const isNewLeader = this.#isRecent(this.#leaderChangedMs);
    return nextSeatStep({
      ...this.#settings,
      leader: this.identity.memberId,
      isNewLeader,
      members,
      candidates: rotated,
    });
  }

  #holderOf(member: MemberRecord): SeatHolder {
    const { id, incarnation } = member;
    const match = this.#options.consensus.matchOf(id) ?? 0;
    const report = this.#reports.get(incarnation);
    return {
      ...member,
      absentMs: this.#isConnected(id) ? undefined : (this.#absentMs.get(id) ?? 0),
      log: match === 0 ? 'none' : match < this.#recentCommit.index ? 'lagging' : 'current',
      report: report && { ...report, leaving: report.leaving && this.#isRecent(report.atMs) },
    };
  }

  async #take(step: SeatStep): Promise<void> {
    const { consensus, features, runtime } = this.#options;
    const { logger } = runtime;
    const cluster = this.#cluster;
    switch (step.at) {
      case 'add': {
        const { name, peerUrls } = step.replica;
        const id = cluster.newId(peerUrls);
        logger.info('adding a replica as a learner', { name, member: formatId(id) });
        await cluster.change(ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE, {
          id,
          peerUrls,
          isLearner: true,
          learnersMax: 1,
        });
        return;
      }
      case 'bind': {
        const { name, incarnation } = step.replica;
        const memberAttributesSet = MemberAttributesSet.create({ memberId: step.id, name, incarnation });
        await features.propose(InternalRaftRequest.create({ memberAttributesSet }));
        return;
      }
      case 'promote':
        logger.info('promoting a replica to a voter', { member: formatId(step.id) });
        await cluster.change(ConfChangeType.CONF_CHANGE_ADD_NODE, { id: step.id, isPromote: true });
        return;
      case 'update':
        logger.info('updating the peer URLs of a member', { member: formatId(step.id), urls: step.peerUrls.join() });
        await cluster.change(ConfChangeType.CONF_CHANGE_UPDATE_NODE, { id: step.id, peerUrls: [...step.peerUrls] });
        return;
      case 'remove':
        logger.warn('removing a member', { member: formatId(step.id), reason: step.reason });
        await cluster.change(ConfChangeType.CONF_CHANGE_REMOVE_NODE, { id: step.id });
        return;
      case 'transfer':
        return consensus.leadershipTransfer.toBestCandidate();
      default:
        unreachable(step);
    }
  }

  #members(): MemberRecord[] {
    return this.#options.live.state.members.records();
  }

  #isConnected(id: MemberId): boolean {
    return id === this.identity.memberId || this.#options.runtime.peers.connectedSinceMs(id) !== undefined;
  }

  #isRecent(atMs: number): boolean {
    return this.#options.runtime.clock.nowMs() - atMs < reportTtlMs;
  }
}
