/**
 * One of any number of identical replicas, of which the leader seats a few as voters
 * (discovery/seat-rules.ts). A replica goes through this cycle any number of times:
 *
 *   client ──► learner ──► voter ──► removed ──► client
 *
 * Each cycle is one startup of a member: a client is a member that is still in discovery. Calls go
 * to the replica's own member while that is a voter, and otherwise to another voter's peer port.
 * Throughout, the replica reports to the leader. It gives up its data only when the leader confirms
 * its removal with a quorum; until then its vote may be needed.
 */
import { backoffDelayMs, Deferred, type Logger, type Meter, noMember, type Random, unlessAborted } from '@quorate/base';
import { ClosedError } from '@quorate/client';
import {
  BootstrapPeer,
  type FleetStatusResponse,
  KvError,
  kvService,
  PeerMember,
  PeerSeatRequest,
  type PeerSeatResponse,
  RangeRequest,
  Status,
} from '@quorate/proto';
import { type ServiceMethod, StatusError } from '@quorate/rpc';
import { type FleetSettings, type MemberConfig, requestTimeoutMs } from '../config.ts';
import { ownUrlsOf } from '../discovery/discover.ts';
import { isNewReplica, unmarkNewReplica } from '../discovery/discovery-file.ts';
import { knownMembersOf } from '../discovery/lineage.ts';
import { reportIntervalMs } from '../discovery/seat-keeper.ts';
import { sharesAddress } from '../discovery/seat-rules.ts';
import type { KnownMember } from '../peers/peer-transport.ts';
import { failingChannel, MovableChannel } from '../replica/movable-channel.ts';
import type { LeaveMode, Replica, ReplicaStatus } from '../replica/replica.ts';
import type { FleetHooks, Runtime, SeatedMember } from '../runtime.ts';
import { walDirectory } from '../start/bootstrap.ts';
import { retire } from '../start/retirement.ts';
import { Departure } from './departure.ts';
import { FleetMonitor } from './fleet-monitor.ts';
import { foreignReason, LeaderFinder, unmanagedReason } from './leader-finder.ts';
import { OpeningGate, type OpeningGateOptions } from './opening-gate.ts';
import { peerMethodsOf } from './peer-methods.ts';
import { targetsOf } from './peer-target.ts';
import { unavailable, VoterChannel } from './voter-channel.ts';

/** What a member needs from the replica that starts it. */
export interface FleetMemberContext {
  /** Aborts the startup. */
  readonly stop: AbortSignal;
  /** Returns the runtime to start the member with. */
  readonly runtime: (base: Runtime) => Runtime;
  /** Additional methods for the peer port. */
  readonly peerMethods: readonly ServiceMethod[];
  readonly health: ReplicaHealth;
}

/** The health of a replica, whether or not it has a seat. */
export interface ReplicaHealth {
  /** Whether its own member serves its calls. */
  isVoter(): boolean;
  /** Whether the leader confirmed its last report. */
  hasLeader(): boolean;
  /** Performs a quorum read as the application would. Rejects until the replica has opened. */
  read(): Promise<void>;
}

export interface FleetReplicaOptions extends OpeningGateOptions {
  readonly config: MemberConfig;
  readonly settings: FleetSettings;
  readonly random: Random;
  readonly logger: Logger;
  readonly meter: Meter;
  /** Starts the replica as if `leave` had been called. */
  readonly isLeaving?: boolean | undefined;
  /** Starts a member with a new peer transport. Resolves once it is published. */
  readonly startMember: (context: FleetMemberContext) => Promise<Replica>;
  /** Called if a member cannot be started or stopped after the replica has opened. */
  readonly onFatal: (error: unknown) => void;
}

/** One startup of a member, from discovery to removal. */
interface Cycle {
  readonly stop: AbortController;
  runtime?: Runtime;
  /** The replica's identity, once discovery has found the cluster or the member is running. */
  own?: BootstrapPeer;
  /** Whether the directory names the cluster, so that it cannot start another one. */
  isRecorded?: boolean;
  member?: SeatedMember;
  /** The member, once it is published. */
  published?: Replica;
  /** Whether the leader's last confirmed response listed this replica, even as a learner. */
  isListed?: boolean;
  /** When the leader last confirmed that the member has its seat. */
  seatedAtMs?: number;
  isRemoved?: boolean;
}

/** Delay between reports during a handover, and the backoff while there is no leader. */
const reportBackoff = { initialMs: 100, maxMs: reportIntervalMs };
/** Failed reports after which a member also searches the addresses in `join`. */
const failuresBeforeSearch = 4;
/** A removal this soon after a confirmed seat is part of the history that the member followed. */
const handoverMs = 5_000;

const noVoterHere = failingChannel(() => unavailable('this replica is not a voter', '', false));

export class FleetReplica implements Replica {
  readonly channel: MovableChannel;
  readonly #options: FleetReplicaOptions;
  readonly #remote: VoterChannel;
  /** Serves the calls of other replicas, which are never passed on to a third. */
  readonly #local: MovableChannel;
  readonly #finder: LeaderFinder;
  readonly #gate: OpeningGate;
  readonly #monitor: FleetMonitor;
  readonly #departure = new Departure();
  readonly #closed = new AbortController();
  readonly #opened = new Deferred<void>();
  #isOpen = false;
  /** The attempt to open that is in progress. */
  #admission: Promise<void> | undefined;
  #cycle: Cycle = { stop: new AbortController() };
  #running: Promise<void> = Promise.resolve();
  #clusterId = 0n;
  #knownMembers: readonly KnownMember[] = [];
  #wasConfirmed = false;
  #leader = noMember;
  #nextSeat = new Deferred<bigint | string>();
  /** Ends the pause before the next report. */
  #wakeup = new Deferred<void>();
  /** Whether a leader has been found that does not manage seats. */
  #isUnmanaged = false;

  /** Resolves when the replica can serve calls, as a voter or as a client. */
  static async start(options: FleetReplicaOptions, stop: AbortSignal): Promise<FleetReplica> {
    const replica = new FleetReplica(options);
    replica.#running = replica.#runMembers().catch((error: unknown) => replica.#fail(error));
    replica.#runReports().catch((error: unknown) => replica.#fail(error));
    try {
      await unlessAborted(replica.#opened.promise, stop);
    } catch (error) {
      await replica.close();
      throw error;
    }
    return replica;
  }

  private constructor(options: FleetReplicaOptions) {
    const { clock, random, openChannel } = options;
    this.#options = options;
    this.channel = new MovableChannel(clock);
    this.#local = new MovableChannel(clock);
    this.#remote = new VoterChannel(openChannel, random);
    this.#finder = new LeaderFinder(openChannel);
    this.#gate = new OpeningGate(options);
    this.#monitor = new FleetMonitor(options, () => this.#voter() !== undefined);
    if (options.isLeaving === true) this.#departure.begin();
    this.#route();
  }

  get status(): ReplicaStatus {
    const client = { memberId: noMember, clusterId: this.#clusterId, leader: this.#leader };
    return this.#voter()?.status ?? { ...client, clientPorts: [], metricsPorts: [] };
  }

  async compacted(): Promise<void> {
    await this.#voter()?.compacted();
  }

  /**
   * Resolves when this replica has no seat. It then remains a client until it is closed. A voter
   * keeps its seat for as long as no other replica can take it.
   */
  leave(mode: LeaveMode = 'leave'): Promise<void> {
    if (this.#closed.signal.aborted) return Promise.reject(closedError());
    this.#departure.begin();
    this.#wakeup.resolve();
    return this.#departure.finished(mode);
  }

  /** Stops the replica. A voter keeps its seat and its data. */
  async close(): Promise<void> {
    this.#closed.abort(closedError());
    this.#cycle.stop.abort(closedError());
    this.#wakeup.resolve();
    this.#departure.abort(closedError());
    this.#remote.close();
    this.#finder.close();
    await this.#running;
    await this.#admission;
  }

  #fail(error: unknown): void {
    if (this.#isOpen) this.#options.onFatal(error);
    else this.#opened.reject(error);
  }

  async #runMembers(): Promise<void> {
    const { clock, config, logger, startMember } = this.#options;
    const peerMethods = peerMethodsOf({
      channel: this.#local,
      clusterId: () => this.#clusterId,
      report: (request) => this.#respondTo(request),
    });
    const health: ReplicaHealth = {
      isVoter: () => this.#voter() !== undefined,
      hasLeader: () => this.#leader !== noMember,
      read: () => this.#read(),
    };
    while (!this.#closed.signal.aborted) {
      const cycle = this.#cycle;
      const { signal } = cycle.stop;
      const stopped = new Promise((resolve) => signal.addEventListener('abort', resolve));
      try {
        cycle.published = await startMember({
          stop: signal,
          peerMethods,
          health,
          runtime: (base) => this.#extend(base, cycle),
        });
        this.#route();
        this.#admit(cycle, undefined);
        this.#wakeup.resolve();
        await stopped;
      } catch (error) {
        if (error !== signal.reason) throw error;
      }
      const isHandover = clock.nowMs() - (cycle.seatedAtMs ?? Number.NEGATIVE_INFINITY) < handoverMs;
      await cycle.published?.close();
      if (cycle.isRemoved !== true) return;
      const retiredData = isHandover ? 'delete' : 'keep';
      const peerUrls = this.#isOpen ? ownUrlsOf(config) : undefined;
      await retire(cycle.runtime!, walDirectory, { clusterId: this.#clusterId, retiredData, peerUrls });
      logger.info('gave up the seat; continuing as a client', {
        data: isHandover ? 'deleted' : 'kept in db.replaced and wal.replaced',
      });
      this.#cycle = { stop: new AbortController() };
      this.#departure.hasNoSeat();
    }
  }

  #extend(base: Runtime, cycle: Cycle): Runtime {
    const { config } = this.#options;
    const replica = this;
    const fleet: FleetHooks = {
      get clusterId() {
        return replica.#wasConfirmed ? replica.#clusterId : 0n;
      },
      get knownMembers() {
        return replica.#knownMembers;
      },
      get voterUrls() {
        return replica.#finder.memberUrls;
      },
      found: (members, own, known = []) => {
        if (!this.#wasConfirmed) this.#knownMembers = known;
        cycle.own = own;
        this.#clusterId = members[0]!.clusterId;
        this.#finder.sighted(members);
        this.#wakeup.resolve();
      },
      status: () => this.#fetchStatus(cycle),
      nextSeat: () => this.#nextSeat.promise,
      recorded: () => {
        if (cycle.isRecorded !== true) this.#wakeup.resolve();
        cycle.isRecorded = true;
      },
      started: (member) => {
        const { incarnation, clusterId } = member.identity;
        cycle.member = member;
        cycle.own = BootstrapPeer.create({ name: config.name, peerUrls: ownUrlsOf(config), incarnation });
        this.#clusterId = clusterId;
        this.#wakeup.resolve();
      },
    };
    // A peer's rejection only prompts a report: the leader has the last word.
    cycle.runtime = { ...base, fleet, onRejected: () => this.#wakeup.resolve() };
    return cycle.runtime;
  }

  #respondTo(request: PeerSeatRequest): Promise<PeerSeatResponse> | undefined {
    const { member } = this.#cycle;
    const responder = member?.identity.memberId ?? noMember;
    return member?.report(request).then((response) => ({ ...response, responder, leaving: this.#departure.hasBegun }));
  }

  async #read(): Promise<void> {
    if (!this.#isOpen) throw new Error(this.#gate.obstacle ?? 'the replica is waiting for its cluster');
    const { signal } = this.#closed;
    const timeoutMs = requestTimeoutMs(this.#options.config);
    const request = RangeRequest.encode(RangeRequest.create({ key: Buffer.from([0]), keysOnly: true }));
    await this.channel.connect(timeoutMs, signal);
    await this.channel.unary(kvService.methods.range.path, request, { timeoutMs, signal, metadata: {} });
  }

  async #fetchStatus({ member }: Cycle): Promise<FleetStatusResponse> {
    // A finder of its own keeps a failure here from interrupting the replica's reports.
    const finder = new LeaderFinder(this.#options.openChannel);
    const request = PeerSeatRequest.create({ listsReplicas: true });
    const response = await finder.report(request, this.#clusterId, member, this.#closed.signal);
    finder.close();
    if (typeof response === 'string' && response !== unmanagedReason) throw new KvError('noLeader');
    if (typeof response !== 'string' && response.status !== undefined) return response.status;
    throw new StatusError(
      Status.FAILED_PRECONDITION,
      'the leader must run quorate 0.11.0 or later with cluster.voters',
    );
  }

  async #runReports(): Promise<void> {
    const { clock } = this.#options;
    for (let failures = 0; !this.#closed.signal.aborted; ) {
      this.#wakeup = new Deferred();
      const isConfirmed = this.#clusterId !== 0n && (await this.#report());
      if (this.#closed.signal.aborted) return;
      failures = isConfirmed ? 0 : failures + 1;
      if (failures >= failuresBeforeSearch) {
        this.#departure.lostLeader();
        // The members that this one knows may all have been replaced, or have moved.
        this.#finder.sighted((await this.#cycle.member?.search()) ?? []);
      }
      this.#route();
      this.#admit(this.#cycle, undefined);
      const isUrgent = !isConfirmed || !this.#isOpen || this.#isChangingRole();
      const timer = clock.after(isUrgent ? backoffDelayMs(reportBackoff, failures) : reportIntervalMs, () =>
        this.#wakeup.resolve(),
      );
      await this.#wakeup.promise;
      timer.cancel();
    }
  }

  #isChangingRole(): boolean {
    return this.#cycle.member !== undefined && this.#voter() === undefined;
  }

  /** Sends one report and acts on the response. Returns whether the leader confirmed it. */
  async #report(): Promise<boolean> {
    const cycle = this.#cycle;
    const { own, member } = cycle;
    const leaving = this.#departure.hasBegun;
    const { voters } = this.#options.settings;
    const request = PeerSeatRequest.create({
      replica: own,
      memberId: member?.identity.memberId ?? noMember,
      voters,
      leaving,
      knownMembers: this.#membersOf(cycle).map((known) => PeerMember.create(known)),
    });
    const response = await this.#finder.report(request, this.#clusterId, member, this.#closed.signal);
    if (this.#closed.signal.aborted) return false;
    this.#monitor.update(typeof response === 'string' ? undefined : response);
    if (typeof response === 'string') this.#unconfirmed(response, cycle);
    else this.#actOn(response, request, cycle);
    // A replica that is listed may be starting its member, and the next leader could promote it.
    if (leaving && cycle.member === undefined && cycle.isListed !== true) this.#departure.hasNoSeat();
    return typeof response !== 'string';
  }

  #membersOf({ member }: Cycle): readonly KnownMember[] {
    return this.#wasConfirmed || member === undefined ? this.#knownMembers : knownMembersOf(member.view().members);
  }

  #unconfirmed(reason: string, cycle: Cycle): void {
    if (reason === foreignReason) this.#remote.update(this.#clusterId, []);
    this.#leader = noMember;
    this.#gate.lostLeader();
    this.#announceSeat(reason);
    if (reason !== unmanagedReason || cycle.member === undefined) return;
    if (!this.#isUnmanaged) this.#options.notices.warn('voters are not replaced automatically', { reason });
    this.#isUnmanaged = true;
  }

  #actOn(response: PeerSeatResponse, { replica, memberId, leaving }: PeerSeatRequest, cycle: Cycle): void {
    const { leader, members, serving } = response;
    this.#wasConfirmed = true;
    this.#knownMembers = knownMembersOf(members);
    this.#leader = leader;
    this.#remote.update(this.#clusterId, targetsOf(members.filter(({ id }) => serving.includes(id))));
    if (replica === undefined) return;
    const seat = members.find((member) => {
      // A member that was added manually is not bound to an incarnation until it has published it.
      if (member.incarnation === 0n) return member.id === memberId;
      // A copy of this directory at another address has the same incarnation.
      return member.incarnation === replica.incarnation && (memberId !== noMember || sharesAddress(member, replica));
    });
    cycle.isListed = seat !== undefined;
    if (memberId === noMember) this.#announceSeat(this.#departure.hasBegun ? noMember : (seat?.id ?? noMember));
    else if (seat?.id === memberId) cycle.seatedAtMs = this.#options.clock.nowMs();
    else {
      cycle.isRemoved = true;
      cycle.stop.abort(new Error('the member was removed'));
      return;
    }
    const isVoter = seat?.isLearner === false;
    this.#departure.update(response, leaving && isVoter);
    // A voter opens when its own member is ready, as any member does.
    if (!isVoter || this.#voter() !== undefined) this.#admit(cycle, response);
  }

  /** Opens the replica, unless it is new and the cluster could not do without a voter. */
  #admit(cycle: Cycle, response: PeerSeatResponse | undefined): void {
    if (this.#isOpen || this.#admission !== undefined) return;
    if (this.#closed.signal.aborted || (response === undefined && this.#voter() === undefined)) return;
    this.#admission = this.#mayOpen(cycle, response).then(
      (mayOpen) => {
        this.#admission = undefined;
        this.#isOpen = mayOpen;
        if (mayOpen) this.#opened.resolve();
      },
      (error: unknown) => this.#fail(error),
    );
  }

  async #mayOpen(
    { runtime, own, member, isRecorded }: Cycle,
    response: PeerSeatResponse | undefined,
  ): Promise<boolean> {
    const { disk } = runtime!;
    if (!(await isNewReplica(disk))) return true;
    if (member === undefined && isRecorded !== true) return false;
    const { signal } = this.#closed;
    const view = response && { response, own: own!, voters: this.#options.settings.voters };
    const mayOpen = view === undefined ? this.#isUnmanaged : await this.#gate.admits(view, this.#clusterId, signal);
    if (mayOpen && !signal.aborted) await unmarkNewReplica(disk);
    return mayOpen;
  }

  #announceSeat(seat: bigint | string): void {
    const waiting = this.#nextSeat;
    this.#nextSeat = new Deferred();
    waiting.resolve(seat);
  }

  /** Returns this replica's member if it is a voter that can serve calls. */
  #voter(): Replica | undefined {
    const { member, published, isRemoved } = this.#cycle;
    return member?.isVoter === true && isRemoved !== true ? published : undefined;
  }

  #route(): void {
    const voter = this.#voter();
    this.#local.moveTo(voter?.channel ?? noVoterHere);
    this.channel.moveTo(voter?.channel ?? this.#remote);
  }
}

function closedError(): ClosedError {
  return new ClosedError({ details: 'the replica is closed', sent: true });
}
