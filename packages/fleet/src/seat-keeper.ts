/**
 * Collects the reports of a fleet's replicas on the leader, and executes the steps of
 * seat-rules.ts one at a time. Every step and every confirmed response follows a linearizable read,
 * so a leader without a quorum changes nothing and confirms nothing.
 */
import { type Backoff, backoffDelayMs, type Clock, formatId, type MemberId, noMember } from '@quorate/base';
import {
  type AddressBook,
  type Automation,
  addressOf,
  descendsFrom,
  type FleetSettings,
  type FoundReplica,
  type JoinServerOptions,
  type PeerLocator,
} from '@quorate/formation';
import {
  type FleetStatusResponse,
  KvError,
  type MemberRecord,
  PeerMember,
  type PeerSeatRequest,
  PeerSeatResponse,
} from '@quorate/proto';
import { caughtUp, type PeerIdentity, requestTimeoutMs, sortedPeerUrls } from '@quorate/server';
import { fleetStatusOf, keepsQuorum, seatlessInfoOf } from './fleet-status.ts';
import { type Health, MemberHealth } from './member-health.ts';
import {
  type Candidate,
  hasFailed,
  nextSeatStep,
  type SeatHolder,
  type SeatStep,
  type SeatView,
  stableMsOf,
} from './seat-rules.ts';
import type { SeatedMember } from './seated-member.ts';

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
  /** Since when the replica has been reporting without a gap or a restart. */
  readonly sinceMs: number;
}

/** The longest replacement backoff, in multiples of the first. */
const backoffFactorMax = 16;
/** An address is forgotten after this many of the longest delays without a failure. */
const rememberedDelays = 8;

export class SeatKeeper implements SeatedMember {
  readonly identity: PeerIdentity;
  readonly #options: JoinServerOptions & Pick<Automation['parts'], 'admission'>;
  readonly #locator: PeerLocator;
  readonly #addresses: AddressBook;
  readonly #settings: FleetSettings;
  /** The last report of each incarnation since this member became the leader. */
  readonly #reports = new Map<bigint, Report>();
  /** Followers keep this too, so that a leader change does not restart a grace period. */
  readonly #health = new Map<MemberId, MemberHealth>();
  readonly #backoff: ReplacementBackoff;
  #recentCommit = { index: 0, atMs: Number.NEGATIVE_INFINITY };
  #leaderChangedMs: number;
  /** When a replica last reported between two incarnations, so while its data may be deleted or set aside. */
  #unidentifiedReportMs = Number.NEGATIVE_INFINITY;
  #isBusy = false;

  constructor({ parts, absences, addresses, executor, locator }: Automation, settings: FleetSettings) {
    const { runtime, consensus, leadership, identity } = parts;
    this.identity = identity;
    this.#options = { ...parts, absences, executor };
    this.#locator = locator;
    this.#addresses = addresses;
    this.#settings = settings;
    this.#backoff = new ReplacementBackoff(runtime.clock, stableMsOf(settings));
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

  get isConnectedToQuorum(): boolean {
    const { voters } = this.#options.consensus.rawNode.confState();
    return voters.filter((id) => this.#isConnected(id)).length > voters.length / 2;
  }

  get secondCluster(): string | undefined {
    return this.#locator.secondCluster;
  }

  view(): PeerSeatResponse {
    const { admission, leadership, live } = this.#options;
    const members = (live.isServing && !admission.isReplaying ? this.#members() : []).map((member) =>
      PeerMember.create({ ...member, peerUrls: this.#addresses.usableUrls(member.peerUrls) }),
    );
    return PeerSeatResponse.create({ leader: leadership.leader, members, epoch: this.#locator.epoch });
  }

  hasRemoved(id: bigint): boolean {
    return this.#options.live.current?.members.wasRemoved(id) === true;
  }

  search(): Promise<readonly FoundReplica[]> {
    return this.#locator.search();
  }

  /** Rejects with KvError if the URLs are invalid or the leader has no quorum. */
  async report(request: PeerSeatRequest): Promise<PeerSeatResponse> {
    const { leadership, live, reads } = this.#options;
    const { memberId } = request;
    if (!leadership.isLeader) return this.view();
    if (!this.#isOwn(request)) {
      await caughtUp(reads);
      if (!this.#isOwn(request)) return PeerSeatResponse.create({ isForeign: true, epoch: this.#locator.epoch });
    }
    this.#record(request);
    // Of two voters that begin to leave together, only the second must wait for the other.
    const statusAtArrival = request.leaving ? this.#statusFor(request) : undefined;
    const mayExit = this.#grantExit(request, statusAtArrival?.status);
    if (live.state.members.wasRemoved(memberId)) {
      // The replica discards its vote next, so the removal must survive a crash of this member, and
      // the read below must tell the other voters that it is committed.
      await live.persistRemovals().catch(() => {
        // A disk failure is fatal, and is reported where it occurs.
        throw new KvError('stopped');
      });
    }
    const wasMember = live.state.members.has(memberId);
    await caughtUp(reads);
    if (wasMember && !live.state.members.has(memberId)) return this.report(request);
    const serving = this.#members().filter((member) => this.#isServing(member));
    const status = statusAtArrival ?? this.#statusFor(request);
    const { history } = this.#options.consensus.historyGuard;
    return { ...this.view(), ...status, history, mayExit, confirmed: true, serving: serving.map(({ id }) => id) };
  }

  #isOwn({ knownMembers, epoch }: PeerSeatRequest): boolean {
    const { members } = this.#options.live.state;
    const cluster = { members: members.records(), epoch: this.#locator.epoch };
    return descendsFrom({ members: knownMembers, epoch }, cluster, (id) => members.wasRemoved(id));
  }

  #statusFor({ listsReplicas }: PeerSeatRequest): Pick<PeerSeatResponse, 'status' | 'replicaCount' | 'hasAllReports'> {
    const view = this.#seatView();
    const silent = view.members.filter(({ incarnation }) => {
      const report = this.#reports.get(incarnation);
      return report !== undefined && !this.#isRecent(report.atMs);
    });
    const status = fleetStatusOf(view, (id) => silent.some((member) => member.id === id && id !== view.leader));
    const seatless = this.#seatlessReports();
    const replicaCount = status.replicas.length + seatless.length;
    if (listsReplicas) status.replicas.push(...seatless.map(seatlessInfoOf));
    const hasAllReports = view.isNewLeader !== true && !(listsReplicas && this.#hasRetiringReplica());
    return { status, replicaCount, hasAllReports };
  }

  /** Whether a running replica has lost its seat, and has yet to report what became of its data. */
  #hasRetiringReplica(): boolean {
    const { members } = this.#options.live.state;
    const isFormerMember = ({ memberId, atMs }: Report): boolean =>
      members.wasRemoved(memberId) && this.#isRecent(atMs);
    return this.#isRecent(this.#unidentifiedReportMs) || [...this.#reports.values()].some(isFormerMember);
  }

  /** Lets a waiting voter go if a quorum stays behind. Later requests no longer count on it. */
  #grantExit({ replica, memberId, awaitsExit }: PeerSeatRequest, status: FleetStatusResponse | undefined): boolean {
    const own = replica && this.#reports.get(replica.incarnation);
    if (!awaitsExit || own === undefined || status === undefined) return false;
    const waiting = [...this.#reports.values()].filter((report) => report.awaitsExit).map((report) => report.memberId);
    if (
      !keepsQuorum(
        status,
        waiting.filter((id) => id !== memberId),
      )
    )
      return false;
    own.awaitsExit = false;
    return true;
  }

  #record(request: PeerSeatRequest): void {
    const { live, runtime } = this.#options;
    const { replica, memberId, listsReplicas } = request;
    if (replica === undefined) {
      if (!listsReplicas) this.#unidentifiedReportMs = runtime.clock.nowMs();
      return;
    }
    const isKnown = this.#reports.has(replica.incarnation) || live.state.members.has(memberId);
    if (!isKnown && this.#reports.size >= reportsMax) return;
    const peerUrls = sortedPeerUrls(replica.peerUrls);
    const nowMs = runtime.clock.nowMs();
    const previous = this.#reports.get(replica.incarnation);
    const reportingSinceMs = previous !== undefined && this.#isRecent(previous.atMs) ? previous.sinceMs : nowMs;
    this.#reports.set(replica.incarnation, {
      ...request,
      replica: { ...replica, peerUrls },
      atMs: nowMs,
      sinceMs: Math.max(reportingSinceMs, nowMs - request.uptimeMs),
    });
  }

  #isServing({ id, isLearner, incarnation }: MemberRecord): boolean {
    if (isLearner || this.#healthOf(id).absentMs !== undefined) return false;
    const report = this.#reports.get(incarnation);
    // A new leader has no reports yet.
    return id === this.identity.memberId || this.#isRecent(report?.atMs ?? this.#leaderChangedMs);
  }

  #tick(): void {
    const { consensus, leadership, live, runtime } = this.#options;
    if (!live.isServing) return;
    const members = this.#members();
    this.#sampleHealth(members);
    if (!leadership.isLeader) return;
    const nowMs = runtime.clock.nowMs();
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

  #sampleHealth(members: readonly MemberRecord[]): void {
    const { config, consensus, live } = this.#options;
    const { rawNode } = consensus;
    const common = { hasQuorum: this.isConnectedToQuorum, committedIndex: rawNode.committedIndex };
    for (const id of this.#health.keys()) if (!members.some((member) => member.id === id)) this.#health.delete(id);
    for (const { id } of members) {
      // A leader whose own disk stalls transfers its leadership.
      const progress = id === this.identity.memberId ? undefined : rawNode.progress(id);
      const own = { isConnected: this.#isConnected(id), progress, snapshotBytes: live.transfer.bytesSentTo(id) };
      this.#trackerOf(id).tick({ ...common, ...own }, config.heartbeatMs);
    }
  }

  #trackerOf(id: MemberId): MemberHealth {
    const tracker =
      this.#health.get(id) ??
      new MemberHealth({ stallMs: requestTimeoutMs(this.#options.config), stableMs: stableMsOf(this.#settings) });
    this.#health.set(id, tracker);
    return tracker;
  }

  #healthOf(id: MemberId): Health {
    return this.#trackerOf(id).current(this.#isConnected(id));
  }

  #isConnected(id: MemberId): boolean {
    return this.#options.absences.absentMs(id) === undefined;
  }

  async #advance(): Promise<void> {
    const { reads, leadership } = this.#options;
    await caughtUp(reads);
    const step = leadership.isLeader ? this.#nextStep() : undefined;
    if (step !== undefined) await this.#take(step);
  }

  #nextStep(): SeatStep | undefined {
    const view = this.#seatView();
    const { candidates } = view;
    // Start at a random candidate, so that one that cannot be dialed is not chosen every time.
    const first = candidates.length > 1 ? this.#options.runtime.random.below(candidates.length) : 0;
    return nextSeatStep({ ...view, candidates: [...candidates.slice(first), ...candidates.slice(0, first)] });
  }

  #seatView(): SeatView {
    return {
      ...this.#settings,
      leader: this.identity.memberId,
      isNewLeader: this.#isRecent(this.#leaderChangedMs),
      hasInheritedUrls: !this.#addresses.isTrusted,
      members: this.#members().map((member) => this.#holderOf(member)),
      candidates: this.#seatlessReports().flatMap((report) => (report.leaving ? [] : this.#candidateOf(report))),
    };
  }

  /** Returns the recent reports of the replicas that have no member ID. */
  #seatlessReports(): Report[] {
    const bound = this.#members().map(({ incarnation }) => incarnation);
    return [...this.#reports.values()].filter(
      ({ memberId, replica, atMs }) =>
        memberId === noMember && this.#isRecent(atMs) && !bound.includes(replica!.incarnation),
    );
  }

  #candidateOf({ replica, uptimeMs, atMs, sinceMs }: Report): Candidate {
    const isStable = atMs - sinceMs >= stableMsOf(this.#settings);
    return { ...replica!, uptimeMs, isStable, isBackingOff: this.#backoff.isBackingOff(replica!.peerUrls) };
  }

  #holderOf(member: MemberRecord): SeatHolder {
    const { id, incarnation } = member;
    const match = this.#options.consensus.matchOf(id) ?? 0;
    const report = this.#reports.get(incarnation);
    return {
      ...member,
      ...this.#healthOf(id),
      zone: report?.replica?.zone ?? '',
      disconnectedMs: this.#options.absences.absentMs(id),
      log: match === 0 ? 'none' : match < this.#recentCommit.index ? 'lagging' : 'current',
      report: report && { ...report, leaving: report.leaving && this.#isRecent(report.atMs) },
    };
  }

  #take(step: SeatStep): Promise<void> {
    const { consensus, executor, runtime } = this.#options;
    const { logger } = runtime;
    if (step.at === 'transfer') return consensus.leadershipTransfer.toBestCandidate();
    if (step.at === 'add') {
      const { name, peerUrls, zone } = step.replica;
      logger.info('adding a replica as a learner', { name, ...(zone !== '' && { zone }) });
      return executor.execute({ at: 'add', peerUrls, learnersMax: 1 });
    }
    if (step.at === 'bind') return executor.execute({ ...step.replica, at: 'bind', id: step.id });
    if (step.at === 'remove') return this.#remove(step.id, step.reason);
    const member = formatId(step.id);
    if (step.at === 'promote') logger.info('promoting a replica to a voter', { member });
    else logger.info('updating the peer URLs of a member', { member, urls: step.peerUrls.join() });
    return executor.execute(step);
  }

  async #remove(id: MemberId, reason: string): Promise<void> {
    const { executor, runtime } = this.#options;
    const { logger, startNotices = logger } = runtime;
    const view = this.#seatView();
    const member = view.members.find((one) => one.id === id)!;
    const { name, peerUrls, isLearner, absentMs } = member;
    const isLostVoter = !isLearner && absentMs !== undefined;
    (isLostVoter ? startNotices : logger).warn('removing a member', { member: formatId(id), name, reason });
    await executor.execute({ at: 'remove', id });
    if (hasFailed(view, member)) this.#backoff.failed(peerUrls);
  }

  #members(): MemberRecord[] {
    return this.#options.live.state.members.records();
  }

  #isRecent(atMs: number): boolean {
    return this.#options.runtime.clock.nowMs() - atMs < reportTtlMs;
  }
}

/**
 * Remembers the addresses whose members had to be replaced. The only spare of a zone would
 * otherwise get the seat again and again, even if it cannot be dialed or has a bad disk.
 */
export class ReplacementBackoff {
  readonly #clock: Pick<Clock, 'nowMs'>;
  readonly #backoff: Backoff;
  readonly #failures = new Map<string, { readonly count: number; readonly atMs: number }>();

  constructor(clock: Pick<Clock, 'nowMs'>, initialMs: number) {
    this.#clock = clock;
    this.#backoff = { initialMs, maxMs: backoffFactorMax * initialMs };
  }

  /** Records that the member at these URLs was removed while it was absent. */
  failed(peerUrls: readonly string[]): void {
    const nowMs = this.#clock.nowMs();
    for (const [address, { atMs }] of this.#failures)
      if (nowMs - atMs >= rememberedDelays * this.#backoff.maxMs) this.#failures.delete(address);
    for (const address of new Set(peerUrls.map(addressOf)))
      this.#failures.set(address, { count: (this.#failures.get(address)?.count ?? 0) + 1, atMs: nowMs });
  }

  isBackingOff(peerUrls: readonly string[]): boolean {
    return peerUrls.some((url) => {
      const failure = this.#failures.get(addressOf(url));
      if (failure === undefined) return false;
      return this.#clock.nowMs() - failure.atMs < backoffDelayMs(this.#backoff, failure.count - 1);
    });
  }
}
