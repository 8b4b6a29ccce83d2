/**
 * A simulated host that runs a replica of a fleet, and an application that calls it. The replica is
 * the production FleetReplica, and its calls to other hosts use the real channel.
 */
import { type Clock, type Logger, silentLogger, silentMeter, unlessAborted } from '@quorate/base';
import { Calls, type Channel, Http2Channel, parseEndpoint, Services } from '@quorate/client/internal';
import {
  type FleetMemberContext,
  FleetReplica,
  type FleetSettings,
  fleetKeepalive,
  guardedMethods,
  Member,
  MemberChannel,
  type MemberConfig,
  memberServices,
  type Replica,
  storeName,
  walDirectory,
} from '@quorate/server';
import { ClientPort } from '../../apps/client-port.ts';
import { nodeLikeClock } from '../../apps/sim-app.ts';
import { type Link, SimConnection } from '../../apps/sim-connection.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { Program, ProgramHost, SimMember } from '../../cluster/sim-member.ts';

/** The fleet as one of its hosts sees it. */
export interface HostFleet {
  readonly cluster: SimCluster;
  readonly settings: FleetSettings;
  findPeers(): Promise<readonly string[]>;
  hostAt(url: string): ReplicaHost | undefined;
  /** Called when a replica has opened, with the time at which its process started. */
  opened(host: ReplicaHost, sinceMs: number): void;
  /** Called when a member starts on a host. */
  started(host: ReplicaHost, member: Member): void;
  /** Called when a running replica has stopped its member, before it discards the data. */
  retiring(host: ReplicaHost, member: Member): void;
}

/** A replica that has opened, and the API of its application. */
export interface OpenReplica {
  readonly replica: FleetReplica;
  readonly db: Services;
}

export class ReplicaHost {
  readonly sim: SimMember;
  /** Whether each of its processes calls `leave()`. */
  isLeaving = false;
  /** Whether `leave()` has resolved. */
  hasLeft = false;
  /** Whether a replica has opened on the current disk. */
  hasJoined = false;
  readonly #fleet: HostFleet;
  #open: OpenReplica | undefined;
  #peerPort: ClientPort | undefined;

  constructor(name: string, fleet: HostFleet) {
    const { cluster, settings } = fleet;
    const config: MemberConfig = {
      ...cluster.config,
      name,
      initialCluster: [{ name, peerUrls: [`http://${name}:2380`] }],
      advertiseClientUrls: [],
      discovery: { expected: settings.voters, rejoins: true, fleet: settings },
    };
    this.#fleet = fleet;
    this.sim = cluster.createMember(config, { findPeers: () => fleet.findPeers(), program: (host) => this.#run(host) });
  }

  /** The replica, if its process is alive and it has opened. */
  get open(): OpenReplica | undefined {
    return this.sim.alive ? this.#open : undefined;
  }

  async hasData(): Promise<boolean> {
    const { disk, backends } = this.sim;
    return (await disk.list(walDirectory)).length > 0 || (await backends.exists(storeName));
  }

  /** Calls `leave()` now, and again after each restart. */
  leave(): void {
    this.isLeaving = true;
    const { open } = this;
    if (open === undefined) return;
    // A shutdown rejects the call, and the next process repeats it.
    const leave = (): void => void open.replica.leave().then(() => (this.hasLeft ||= open === this.open), ignore);
    this.sim.process!.guard(leave)();
  }

  #run(host: ProgramHost): Program {
    const { cluster, settings } = this.#fleet;
    const clock = nodeLikeClock(cluster.scheduler, host.process);
    const { random } = host.runtime();
    const stop = new AbortController();
    const startMs = cluster.scheduler.nowMs;
    this.#open = undefined;
    const opened = FleetReplica.start(
      {
        config: this.sim.config,
        settings,
        clock,
        random,
        logger: silentLogger,
        notices: silentLogger,
        meter: silentMeter,
        openChannel: ({ url }) => this.#channelTo(url, host, clock),
        startMember: (context) => this.#startMember(context, host, stop.signal),
        onFatal: host.fail,
      },
      stop.signal,
    );
    opened.then(
      (replica) => {
        if (!host.process.alive) return;
        this.#fleet.opened(this, startMs);
        this.#open = { replica, db: new Services(Calls.embedded(replica.channel, { clock, random })) };
        this.hasJoined = true;
        if (this.isLeaving) this.leave();
      },
      (error: unknown) => stop.signal.aborted || host.fail(error),
    );
    return {
      stop: async () => {
        stop.abort();
        this.#open = undefined;
        await opened.then((replica) => replica.close(), ignore);
      },
    };
  }

  async #startMember(context: FleetMemberContext, host: ProgramHost, shutdown: AbortSignal): Promise<Replica> {
    const { trace } = this.#fleet.cluster;
    const warn: Logger['warn'] = (_message, { reason } = {}) => trace.add(`${this.sim.name} waits: ${reason}`);
    const runtime = context.runtime({ ...host.runtime(), startSignal: context.stop, startNotices: { warn } });
    if (this.#peerPort?.process !== host.process) this.#peerPort = new ClientPort(this.sim, [...context.peerMethods]);
    const member = await Member.start(this.sim.config, runtime).catch(async (error: unknown) => {
      await runtime.peers.stop();
      throw error;
    });
    host.setMember(member);
    this.#fleet.started(this, member);
    const calls = guardedMethods(member, memberServices(member), {
      clock: runtime.clock,
      meter: silentMeter,
      guards: [],
    });
    const channel = new MemberChannel(calls.methods, runtime);
    const close = async (): Promise<void> => {
      host.setMember(undefined);
      await member.stop();
      channel.stop();
      calls.stop();
      if (!shutdown.aborted) this.#fleet.retiring(this, member);
    };
    await unlessAborted(member.published(), context.stop).catch(async (error: unknown) => {
      await close();
      throw error;
    });
    const { memberId, clusterId } = member.identity;
    return {
      channel,
      get status() {
        return { memberId, clusterId, leader: member.leadership.leader, clientPorts: [], metricsPorts: [] };
      },
      compacted: () => member.compacted(),
      close,
    };
  }

  #channelTo(url: string, { process }: ProgramHost, clock: Clock): Channel {
    const { scheduler, network, random } = this.#fleet.cluster;
    const own = this.sim.url;
    const delayMs = (): number => network.faults.delayMinMs + (random.below(100) / 100) * network.faults.delayMaxMs;
    const link: Link = {
      scheduler,
      random,
      process,
      clock,
      peer: own,
      up: { scheduler, delayMs, isCut: () => !network.connects(own, url) },
      down: { scheduler, delayMs, isCut: () => !network.connects(url, own) },
      connections: new Set(),
      port: () => {
        const other = this.#fleet.hostAt(url);
        return other?.sim.alive === true && other.#peerPort?.process.alive === true ? other.#peerPort : undefined;
      },
      isFlaky: () => random.below(10_000) < network.faults.lossPerMille,
    };
    return new Http2Channel(parseEndpoint(url), {
      clock,
      keepalive: fleetKeepalive,
      connect: (events) => new SimConnection(link, events),
      explain: (reason) => reason,
    });
  }
}

function ignore(): void {}
