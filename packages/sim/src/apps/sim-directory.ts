/**
 * The kernel's part of a data directory: its lock, its socket and its key tables. The host's member runs in the
 * process that holds the lock, and stops with it.
 */
import { type Clock, type Random, sleep } from '@quorate/base';
import type { DirectorySocket } from '@quorate/quorate/internal';
import type { ServiceMethod } from '@quorate/rpc';
import { SimProcess } from '../cluster/process.ts';
import { logUniform } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { Program, ProgramHost, SimMember } from '../cluster/sim-member.ts';
import type { Scheduler } from '../scheduler.ts';
import { ClientPort } from './client-port.ts';
import { SimTables } from './sim-tables.ts';

/** A process that wants the lock, and how the faults of its member affect it. */
export interface Contender {
  readonly process: SimProcess;
  /** Whether its member runs in a thread, and so pauses separately. */
  readonly usesThread: boolean;
  crash(): void;
  pause(durationMs: number): void;
  setPaused(isPaused: boolean): void;
  /** Shuts down gracefully. */
  close(): void;
}

export class SimDirectory {
  readonly sim: SimMember;
  readonly tables: SimTables;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  #holder: { readonly contender: Contender; readonly member: SimProcess } | undefined;
  #host: ProgramHost | undefined;
  #socket: ClientPort | undefined;

  constructor(cluster: SimCluster, random: Random, config: SimMember['config']) {
    this.#scheduler = cluster.scheduler;
    this.#random = random;
    this.sim = cluster.createMember(config, { program: (host) => this.#started(host) });
    this.tables = new SimTables(random, this.sim);
    this.sim.launcher = () => this.#holder?.member;
  }

  /** The process that holds the lock. */
  get holder(): SimProcess | undefined {
    return this.#holder?.contender.process;
  }

  /** Whether the member runs in a thread that is paused. */
  get isThreadPaused(): boolean {
    return this.#holder?.contender.usesThread === true && this.#holder.member.isPaused;
  }

  /** The host of the member, for the holder of the lock. */
  get host(): ProgramHost {
    return this.#host!;
  }

  /** The socket, if its file exists. Its process may be dead. */
  get socket(): ClientPort | undefined {
    return this.#socket;
  }

  /** Fails while the lock is held, or a fault keeps the member down. */
  tryLock(contender: Contender): boolean {
    const { sim } = this;
    if (this.#holder !== undefined || sim.conditions.isDown) return false;
    this.tables.changeOwner();
    const member: SimProcess = contender.usesThread
      ? new SimProcess(this.#scheduler, (error) => sim.fail(error, member))
      : new MemberProcess(this.#scheduler, contender, sim);
    const holder = { contender, member };
    this.#holder = holder;
    const died = (): void => {
      if (this.#holder !== holder) return;
      this.release();
      contender.crash();
    };
    member.onDeath(died);
    contender.process.onDeath(died);
    sim.start();
    return true;
  }

  /** Releases the lock. The process lives on, but whatever is left of its member stops. */
  release(): void {
    this.#holder = undefined;
    this.sim.crash('process');
  }

  listen(simProcess: SimProcess, clock: Clock, methods: readonly ServiceMethod[]): DirectorySocket {
    const socket = new ClientPort(this.sim, [...methods], { process: simProcess, clock });
    this.#socket = socket;
    return {
      close: async (limitMs) => {
        this.#socket = undefined;
        await sleep(clock, logUniform(this.#random, 1, Math.max(limitMs, 1)));
        socket.disconnect();
      },
    };
  }

  #started(host: ProgramHost): Program {
    const { contender } = this.#holder!;
    this.#host = host;
    return {
      stop: () => {
        contender.close();
        return new Promise((resolve) => host.process.onDeath(resolve));
      },
    };
  }
}

/** The part of an application's process that runs the member. The two pause together. */
class MemberProcess extends SimProcess {
  readonly #contender: Contender;

  constructor(scheduler: Scheduler, contender: Contender, sim: SimMember) {
    const enter = (run: () => void): void =>
      contender.process.guard(() => {
        try {
          if (this.alive) run();
        } catch (error) {
          sim.fail(error, this);
        }
      })();
    super(scheduler, undefined, (run) => enter(run));
    this.#contender = contender;
  }

  override pause(durationMs: number): void {
    if (this.alive) this.#contender.pause(durationMs);
  }

  override setPaused(isPaused: boolean): void {
    if (this.alive) this.#contender.setPaused(isPaused);
  }
}
