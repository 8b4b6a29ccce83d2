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
import {
  backoffDelayMs,
  type Clock,
  Deferred,
  formatId,
  type Logger,
  noMember,
  type Random,
  unlessAborted,
} from '@quorate/base';
import { ClosedError } from '@quorate/client';
import {
  BootstrapPeer,
  type PeerMember,
  PeerSeatRequest,
  type PeerSeatResponse,
  Status,
  services,
} from '@quorate/proto';
import { type Reply, type ServerCall, type ServiceMethod, StatusError, serviceHandlers } from '@quorate/rpc';
import type { FleetSettings, MemberConfig } from '../config.ts';
import { PeerSearch } from '../discovery/peer-search.ts';
import { reportIntervalMs } from '../discovery/seat-keeper.ts';
import { Forwarder } from '../replica/forwarder.ts';
import { failingChannel, MovableChannel } from '../replica/movable-channel.ts';
import type { Replica, ReplicaStatus } from '../replica/replica.ts';
import type { FleetHooks, Runtime, SeatedMember } from '../runtime.ts';
import { walDirectory } from '../start/bootstrap.ts';
import { mustHaveOwn } from '../start/join.ts';
import { retire } from '../start/retirement.ts';
import { LeaderFinder, unmanagedReason } from './leader-finder.ts';
import { clusterIdHeader, type OpenPeerChannel, targetsOf } from './peer-target.ts';
import { unavailable, VoterChannel } from './voter-channel.ts';

/** What a member needs from the replica that starts it. */
export interface FleetMemberContext {
  /** Aborts the startup. */
  readonly stop: AbortSignal;
  /** Returns the runtime to start the member with. */
  readonly runtime: (usual: Runtime) => Runtime;
  /** Additional methods for the peer port. */
  readonly peerMethods: readonly ServiceMethod[];
}

export interface FleetReplicaOptions {
  readonly config: MemberConfig;
  readonly settings: FleetSettings;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly openChannel: OpenPeerChannel;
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
/** Interval at which the leader contacts the addresses in `join`. */
const announceIntervalMs = 10_000;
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
  readonly #closed = new AbortController();
  readonly #opened = new Deferred<void>();
  #isOpen = false;
  /** Whether it started with an empty directory. */
  #isNew = false;
  #cycle: Cycle = { stop: new AbortController() };
  #running: Promise<void> = Promise.resolve();
  #clusterId = 0n;
  /** The leader's last confirmed response. */
  #confirmed: PeerSeatResponse | undefined;
  #leader = noMember;
  #nextSeat = new Deferred<bigint | string>();
  #left: Deferred<void> | undefined;
  /** Ends the pause before the next report. */
  #wakeup = new Deferred<void>();
  #hasWarnedUnmanaged = false;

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
  leave(): Promise<void> {
    if (this.#closed.signal.aborted) return Promise.reject(closedError());
    this.#left ??= new Deferred();
    this.#wakeup.resolve();
    return this.#left.promise;
  }

  /** Stops the replica. A voter keeps its seat and its data. */
  async close(): Promise<void> {
    this.#closed.abort(closedError());
    this.#cycle.stop.abort(closedError());
    this.#wakeup.resolve();
    this.#left?.reject(closedError());
    this.#remote.close();
    this.#finder.close();
    await this.#running;
  }

  #fail(error: unknown): void {
    if (this.#isOpen) this.#options.onFatal(error);
    else this.#opened.reject(error);
  }

  async #runMembers(): Promise<void> {
    const { clock, logger, startMember } = this.#options;
    const peerMethods = this.#peerMethods();
    while (!this.#closed.signal.aborted) {
      const cycle = this.#cycle;
      const { signal } = cycle.stop;
      const stopped = new Promise((resolve) => signal.addEventListener('abort', resolve));
      try {
        cycle.published = await startMember({
          stop: signal,
          peerMethods,
          runtime: (usual) => this.#extend(usual, cycle),
        });
        this.#route();
        this.#wakeup.resolve();
        await stopped;
      } catch (error) {
        if (error !== signal.reason) throw error;
      }
      const isHandover = clock.nowMs() - (cycle.seatedAtMs ?? Number.NEGATIVE_INFINITY) < handoverMs;
      await cycle.published?.close();
      if (cycle.isRemoved !== true) return;
      const retiredData = isHandover ? 'delete' : 'keep';
      await retire(cycle.runtime!, walDirectory, { clusterId: this.#clusterId, retiredData });
      logger.info('gave up the seat; continuing as a client', {
        data: isHandover ? 'deleted' : 'kept in db.replaced and wal.replaced',
      });
      this.#cycle = { stop: new AbortController() };
      this.#left?.resolve();
    }
  }

  #extend(usual: Runtime, cycle: Cycle): Runtime {
    const { config } = this.#options;
    const replica = this;
    const fleet: FleetHooks = {
      get clusterId() {
        return replica.#confirmed === undefined ? 0n : replica.#clusterId;
      },
      get voterUrls() {
        return replica.#finder.memberUrls;
      },
      found: (cluster, own, isNew) => {
        this.#isNew ||= isNew;
        cycle.own = own;
        this.#clusterId = cluster.clusterId;
        this.#finder.learn(cluster);
        this.#wakeup.resolve();
      },
      nextSeat: () => this.#nextSeat.promise,
      started: (member) => {
        const { incarnation, clusterId } = member.identity;
        cycle.member = member;
        cycle.own = BootstrapPeer.create({
          name: config.name,
          peerUrls: [...mustHaveOwn(config).peerUrls],
          incarnation,
        });
        this.#clusterId = clusterId;
        this.#wakeup.resolve();
      },
    };
    // A peer's rejection only prompts a report: the leader has the last word.
    cycle.runtime = { ...usual, fleet, onRejected: () => this.#wakeup.resolve() };
    return cycle.runtime;
  }

  #peerMethods(): ServiceMethod[] {
    const seat = serviceHandlers(services.peer, {
      seat: (request, _call, reply) => {
        const { member } = this.#cycle;
        if (member === undefined)
          return reply.fail(new StatusError(Status.UNAVAILABLE, 'this replica is not a member'));
        member.report(request).then(
          (response) => reply.ok(response),
          (error: unknown) => reply.fail(error),
        );
      },
    });
    const calls = new Forwarder(this.#local).methods.filter(({ path }) => !path.startsWith(`/${services.peer.name}/`));
    return [...seat, ...calls].map((method) => {
      const handler = method.handler as (request: never, call: ServerCall, out: Pick<Reply<unknown>, 'fail'>) => void;
      const checked: typeof handler = (request, call, out) => {
        if (call.metadata.get(clusterIdHeader) === formatId(this.#clusterId)) handler(request, call, out);
        else out.fail(new StatusError(Status.UNAVAILABLE, 'the peer port only serves the replicas of its cluster'));
      };
      return { ...method, handler: checked } as ServiceMethod;
    });
  }

  async #runReports(): Promise<void> {
    const { clock } = this.#options;
    let announcedAtMs = clock.nowMs();
    for (let failures = 0; !this.#closed.signal.aborted; ) {
      this.#wakeup = new Deferred();
      const isConfirmed = this.#clusterId !== 0n && (await this.#report());
      if (this.#closed.signal.aborted) return;
      failures = isConfirmed ? 0 : failures + 1;
      if (failures >= failuresBeforeSearch) await this.#search();
      else if (this.#isLeader() && clock.nowMs() - announcedAtMs >= announceIntervalMs) {
        // `join` may list only clients, which forget the voters when they restart.
        announcedAtMs = clock.nowMs();
        this.#search().catch((error: unknown) => this.#fail(error));
      }
      this.#route();
      const isUrgent = !isConfirmed || this.#isChangingRole();
      const timer = clock.after(isUrgent ? backoffDelayMs(reportBackoff, failures) : reportIntervalMs, () =>
        this.#wakeup.resolve(),
      );
      await this.#wakeup.promise;
      timer.cancel();
    }
  }

  #isLeader(): boolean {
    return this.#leader === this.#cycle.member?.identity.memberId;
  }

  #isChangingRole(): boolean {
    return this.#cycle.member !== undefined && this.#voter() === undefined;
  }

  /** Sends one report and acts on the response. Returns whether the leader confirmed it. */
  async #report(): Promise<boolean> {
    const cycle = this.#cycle;
    const { own, member } = cycle;
    const leaving = this.#left !== undefined;
    const { voters } = this.#options.settings;
    const request = PeerSeatRequest.create({
      replica: own,
      memberId: member?.identity.memberId ?? noMember,
      voters,
      leaving,
    });
    const response = await this.#finder.report(request, this.#clusterId, member, this.#closed.signal);
    if (this.#closed.signal.aborted) return false;
    if (typeof response === 'string') this.#unconfirmed(response, cycle);
    else this.#actOn(response, request, cycle);
    // A replica that is listed may be starting its member, and the next leader could promote it.
    if (leaving && cycle.member === undefined && cycle.isListed !== true) this.#left?.resolve();
    return typeof response !== 'string';
  }

  #unconfirmed(reason: string, { member, runtime }: Cycle): void {
    this.#leader = noMember;
    this.#announceSeat(reason);
    if (reason !== unmanagedReason || member === undefined || this.#hasWarnedUnmanaged) return;
    this.#hasWarnedUnmanaged = true;
    (runtime?.startNotices ?? this.#options.logger).warn('voters are not replaced automatically', { reason });
  }

  #actOn(response: PeerSeatResponse, { replica, memberId }: PeerSeatRequest, cycle: Cycle): void {
    const { leader, members, serving } = response;
    this.#confirmed = response;
    this.#leader = leader;
    this.#remote.update(this.#clusterId, targetsOf(members.filter(({ id }) => serving.includes(id))));
    if (replica === undefined) return;
    // A member that was added manually is not bound to an incarnation until it has published it.
    const seat = members.find(({ id, incarnation }) =>
      incarnation === 0n ? id === memberId : incarnation === replica.incarnation,
    );
    cycle.isListed = seat !== undefined;
    if (memberId === noMember) this.#announceSeat(this.#left === undefined ? (seat?.id ?? noMember) : noMember);
    else if (seat?.id === memberId) cycle.seatedAtMs = this.#options.clock.nowMs();
    else {
      cycle.isRemoved = true;
      cycle.stop.abort(new Error('the member was removed'));
    }
    // A voter opens when its own member is ready, as any member does.
    if (seat !== undefined && !seat.isLearner) return;
    // A rolling deployment takes the open replica as its cue to stop the next voter.
    if (!this.#isNew || !isRefillingSeat(members, replica)) this.#open();
  }

  #announceSeat(seat: bigint | string): void {
    const waiting = this.#nextSeat;
    this.#nextSeat = new Deferred();
    waiting.resolve(seat);
  }

  /**
   * Polls the addresses in `join` on behalf of a member, whose known peers may all have been
   * replaced. The replicas without a seat that it reaches learn the member's address.
   */
  async #search(): Promise<void> {
    const { own, member, runtime } = this.#cycle;
    const peers = runtime?.peers.discovery;
    if (own === undefined || member === undefined || peers === undefined) return;
    const { running } = await new PeerSearch({ own, peers, findPeers: runtime?.findPeers }).look([]);
    for (const info of running) if (info.clusterId === this.#clusterId) this.#finder.learn(info);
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
    if (voter !== undefined) this.#open();
  }

  #open(): void {
    this.#isOpen = true;
    this.#opened.resolve();
  }
}

/** Whether a handover is in progress, or is due because `replica` has lost a member's disk. */
function isRefillingSeat(members: readonly PeerMember[], replica: BootstrapPeer): boolean {
  const isPredecessor = ({ peerUrls }: PeerMember): boolean => peerUrls.some((url) => replica.peerUrls.includes(url));
  // The target is always odd.
  return members.length % 2 === 0 || members.some((member) => member.isLearner || isPredecessor(member));
}

function closedError(): ClosedError {
  return new ClosedError({ details: 'the replica is closed', sent: true });
}
