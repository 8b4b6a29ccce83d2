/**
 * One member of a simulated cluster, whose disks persist across restarts. It runs the production
 * Member class; only the Runtime is simulated.
 */
import { MemoryBackendFactory } from '@quorate/backend';
import {
  type Logger,
  type MemberId,
  MemoryDisk,
  type Random,
  SimulatedCrash,
  silentLogger,
  silentMeter,
} from '@quorate/base';
import { Member, type MemberConfig, type PasswordHasher, type Runtime, StartError } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { SimProcess } from './process.ts';
import { clockOf, type Scheduler } from './scheduler.ts';
import { SimDisk } from './sim-disk.ts';
import type { SimNetwork } from './sim-network.ts';
import { SimPeers } from './sim-peers.ts';
import type { Trace } from './trace.ts';
import type { Truth } from './truth.ts';

export interface SimMemberOptions {
  readonly config: MemberConfig;
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly trace: Trace;
  readonly truth: Truth;
  readonly logger?: Logger;
  /** Peer discovery for automatic bootstrap. */
  readonly findPeers?: Runtime['findPeers'];
}

/** Stores passwords in plaintext, because bcrypt takes real time. */
const plainPasswords: PasswordHasher = {
  hash: (password) => Promise.resolve(password),
  matches: (password, hash) => Promise.resolve(password === hash),
};

/** Sync latency of a healthy simulated disk, in milliseconds. */
export const normalDiskMs = 1;

/** Whether only the process crashes, or its host loses power. */
export type CrashKind = 'process' | 'power';

export class SimMember {
  readonly name: string;
  readonly config: MemberConfig;
  readonly disk: MemoryDisk = new MemoryDisk();
  readonly backends: MemoryBackendFactory;
  readonly #options: SimMemberOptions;
  #process: SimProcess | undefined;
  #member: Member | undefined;
  #memberId: MemberId | undefined;
  /** Disk latency in milliseconds, changed by faults. */
  diskDelayMs: number = normalDiskMs;
  #diskHangsUntilMs = 0;
  /** The kind of crash that an armed crash point causes. */
  #armedKind: CrashKind = 'process';
  crashCount = 0;
  #startError: string | undefined;
  readonly hits: Map<string, number> = new Map();

  constructor(options: SimMemberOptions) {
    this.name = options.config.name;
    this.config = options.config;
    this.#options = options;
    this.backends = new MemoryBackendFactory();
  }

  /** The member's peer URL. */
  get url(): string {
    return this.config.initialCluster.find(({ name }) => name === this.name)?.peerUrls[0] ?? '';
  }

  /** The Member, if its process is alive and has finished starting. */
  get running(): Member | undefined {
    return this.#process?.alive === true ? this.#member : undefined;
  }

  /** Why the cluster rejected this member, during or after its last startup. */
  get startError(): string | undefined {
    return this.#startError;
  }

  get alive(): boolean {
    return this.#process?.alive === true;
  }

  /** Starts a new process on the existing disks. */
  start(): void {
    const { scheduler, trace, config } = this.#options;
    if (this.alive) return;
    const simProcess: SimProcess = new SimProcess(scheduler, (where) =>
      this.#died(simProcess, this.#armedKind, `at ${where}`),
    );
    this.#process = simProcess;
    this.#member = undefined;
    this.#startError = undefined;
    trace.add(`${this.name} starts`);
    Member.start(config, this.#runtime(simProcess)).then(
      (member) => this.#started(simProcess, member),
      (error: unknown) => this.#failed(simProcess, error),
    );
  }

  /** Kills the process. `power` also discards unsynced writes. */
  crash(kind: CrashKind): void {
    if (this.#process?.alive === true) this.#died(this.#process, kind, 'killed');
  }

  /** Crashes the process the nth time that it reaches a crash point from now on. */
  arm(...args: Parameters<SimProcess['arm']>): void {
    this.#process?.arm(...args);
  }

  /** Disarms the armed crash point. */
  disarm(): void {
    this.#process?.disarm();
  }

  armKind(kind: CrashKind): void {
    this.#armedKind = kind;
  }

  pause(durationMs: number): void {
    this.#process?.pause(durationMs);
  }

  /** Stalls the disk: no new write becomes durable until this time has passed. */
  hangDisk(durationMs: number): void {
    this.#diskHangsUntilMs = this.#options.scheduler.nowMs + durationMs;
  }

  #died(simProcess: SimProcess, kind: CrashKind, where: string): void {
    if (!simProcess.alive) return;
    simProcess.kill();
    this.crashCount++;
    for (const [name, count] of simProcess.hits) this.hits.set(name, (this.hits.get(name) ?? 0) + count);
    this.#options.trace.add(`${this.name} dies ${where} (${kind})`);
    if (this.#memberId !== undefined) this.#options.network.died(this.#memberId);
    this.#member = undefined;
    if (kind === 'power') {
      this.disk.crash(this.#options.random);
      this.backends.crash({ keepUnflushed: this.#options.random.below(3) });
    } else {
      this.backends.crash({ keepUnflushed: true });
    }
  }

  #started(simProcess: SimProcess, member: Member): void {
    if (!simProcess.alive) return;
    this.#member = member;
    this.#memberId = member.identity.memberId;
    this.#options.trace.add(`${this.name} runs at applied ${member.appliedIndex}`);
    member.published().catch((error: unknown) => this.#failed(simProcess, error));
  }

  #failed(simProcess: SimProcess, error: unknown): void {
    if (!simProcess.alive || error instanceof SimulatedCrash) return;
    // The member cannot start or continue. The process exits, and the operator decides what to do.
    if (error instanceof StartError) {
      this.#died(simProcess, 'process', `refused: ${error.message}`);
      this.#startError = error.message;
      return;
    }
    this.#options.scheduler.fail(new Error(`${this.name} failed: ${String(error)}`, { cause: error }));
  }

  #runtime(simProcess: SimProcess): Runtime {
    const { scheduler, random, network, truth, logger } = this.#options;
    return {
      clock: clockOf(scheduler, simProcess.guard),
      random,
      disk: new SimDisk(this.disk, simProcess, () =>
        Math.max(this.diskDelayMs, this.#diskHangsUntilMs - scheduler.nowMs),
      ),
      backends: this.backends.forProcess({
        crash: simProcess.crashPoints,
        schedule: (_step, run) => {
          scheduler.after(this.diskDelayMs, simProcess.guard(run));
        },
      }),
      peers: new SimPeers(network, simProcess, this.url),
      findPeers: this.#options.findPeers,
      logger: logger ?? silentLogger,
      meter: silentMeter,
      crash: simProcess.crashPoints,
      checksum: crc32c,
      passwords: plainPasswords,
      onRejected: (error) => this.#failed(simProcess, error),
      onFatal: (error) => this.#failed(simProcess, error),
      onChanges: (revision, changes) => truth.record(this.name, revision, changes, scheduler.nowMs),
    };
  }
}
