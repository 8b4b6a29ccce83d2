/**
 * A simulated host whose processes share one data directory. It plays the kernel's part, the lock
 * and the socket, below the production SharedReplica. The host's member runs in the lock's holder.
 */
import { type Clock, type Random, silentLogger, silentMeter, sleep } from '@quorate/base';
import { type ConnectionEvents, Http2Channel, parseEndpoint } from '@quorate/client/internal';
import type { ServiceMethod } from '@quorate/rpc';
import {
  type DirectoryLock,
  type DirectorySocket,
  guardedMethods,
  MemberChannel,
  memberServices,
  type OwnerChannel,
  type Replica,
  type SharedDirectory,
} from '@quorate/server';
import { type Link, type ListeningPort, SimConnection } from '../../apps/sim-connection.ts';
import type { SimProcess } from '../../cluster/process.ts';
import { chance, logUniform } from '../../cluster/random.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import type { Scheduler } from '../../scheduler.ts';

/** The real socket has no keepalive. */
const keepalive = { intervalMs: 3_600_000, timeoutMs: 3_600_000 };
const publishedPollMs = 20;

export class SharedHost {
  readonly sim: SimMember;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  #holder: SimProcess | undefined;
  /** The holder of the lock, once it has asked for its member. */
  #starter: SimProcess | undefined;
  #socket: ListeningPort | undefined;

  constructor(sim: SimMember, scheduler: Scheduler, random: Random) {
    this.sim = sim;
    this.#scheduler = scheduler;
    this.#random = random;
    sim.launcher = () => (this.#starter?.alive === true ? this.#starter : undefined);
  }

  /** The process that holds the lock. */
  get holder(): SimProcess | undefined {
    return this.#holder?.alive === true ? this.#holder : undefined;
  }

  /** Returns the directory as `simProcess` sees it. */
  directoryFor(simProcess: SimProcess, clock: Clock): SharedDirectory {
    const connections = new Set<SimConnection>();
    simProcess.onDeath(() => {
      for (const connection of [...connections]) connection.close('the process died');
    });
    return {
      dial: () => this.#systemCall(simProcess, () => this.#dial(simProcess, clock, connections)),
      tryLock: () => this.#systemCall(simProcess, () => this.#tryLock(simProcess, clock)),
      checkOwner: () => Promise.resolve(),
      close: () => {},
    };
  }

  /** Other processes, and faults, can intervene before each step. */
  #systemCall<T>(simProcess: SimProcess, call: () => T): Promise<T> {
    return simProcess.later(logUniform(this.#random, 1, 30), call);
  }

  #dial(simProcess: SimProcess, clock: Clock, connections: Set<SimConnection>): OwnerChannel | undefined {
    if (this.#socket === undefined) return undefined;
    const [scheduler, random] = [this.#scheduler, this.#random];
    const route = { scheduler, isCut: () => false, delayMs: () => random.below(20) / 10 };
    const port = (): ListeningPort | undefined => (this.#socket?.process.alive === true ? this.#socket : undefined);
    const ends = { peer: 'socket', process: simProcess, clock, connections, port };
    const link: Link = { ...ends, scheduler, random, up: route, down: route, isFlaky: () => false };
    const connect = (events: ConnectionEvents): SimConnection => new SimConnection(link, events);
    return new Http2Channel(parseEndpoint('unix:socket'), { clock, keepalive, connect, explain: (reason) => reason });
  }

  #tryLock(simProcess: SimProcess, clock: Clock): DirectoryLock | undefined {
    // Contenders that see each other can all withdraw.
    if (this.holder !== undefined || chance(this.#random, 10)) return undefined;
    this.#holder = simProcess;
    return {
      listen: (methods) => this.#systemCall(simProcess, () => this.#listen(simProcess, clock, methods)),
      start: (stop) => this.#start(simProcess, clock, stop),
      // Only a process that is closing releases the lock, so it exits.
      release: () => this.#systemCall(simProcess, () => this.kill(simProcess)),
    };
  }

  /** Kills a process, like SIGKILL. */
  kill(simProcess: SimProcess): void {
    if (simProcess === this.sim.process) this.sim.crash('process');
    else simProcess.kill();
  }

  #listen(simProcess: SimProcess, clock: Clock, methods: readonly ServiceMethod[]): DirectorySocket {
    const deathListeners = new Set<() => void>();
    const disconnect = (): void => {
      for (const listener of [...deathListeners]) listener();
      deathListeners.clear();
    };
    const byPath = new Map(methods.map((method) => [method.path, method]));
    this.#socket = { process: simProcess, clock, deathListeners, methodOf: (path) => byPath.get(path)! };
    simProcess.onDeath(disconnect);
    return {
      close: async (limitMs) => {
        this.#socket = undefined;
        await sleep(clock, logUniform(this.#random, 1, Math.max(limitMs, 1)));
        disconnect();
      },
    };
  }

  async #start(simProcess: SimProcess, clock: Clock, stop: AbortSignal): Promise<Replica> {
    const { sim } = this;
    this.#starter = simProcess;
    if (!sim.conditions.isDown) sim.start();
    while (!sim.isPublished) {
      await sleep(clock, publishedPollMs);
      stop.throwIfAborted();
    }
    const member = sim.running!;
    const { methods } = guardedMethods(member, memberServices(member), { clock, meter: silentMeter, guards: [] });
    const { memberId, clusterId } = member.identity;
    return {
      channel: new MemberChannel(methods, { clock, logger: silentLogger }),
      get status() {
        return { memberId, clusterId, leader: member.leadership.leader, clientPorts: [], metricsPorts: [] };
      },
      compacted: () => member.compacted(),
      // The process exits as soon as its member has stopped.
      close: () => new Promise(() => sim.shutDown()),
    };
  }
}
