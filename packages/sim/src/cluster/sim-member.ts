/**
 * One member of a simulated cluster, whose disks persist across restarts. It runs the production
 * Member class; only the Runtime is simulated.
 */
import type { BackendFactory, MemoryBackendFactory } from '@quorate/backend';
import {
  type CrashPointName,
  type MemberId,
  type MemoryDisk,
  type Random,
  SimulatedCrash,
  silentLogger,
  silentMeter,
} from '@quorate/base';
import { startMember } from '@quorate/formation';
import { type Member, type MemberConfig, MemberMemory, type Runtime, StartError } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import type { Scheduler } from '../scheduler.ts';
import { HostClock } from './host-clock.ts';
import { MemberCalls } from './member-calls.ts';
import type { OutputChecks } from './output-checks.ts';
import { SimProcess } from './process.ts';
import { chance, logUniform } from './random.ts';
import type { ReferenceHistory } from './reference-history.ts';
import { checkKeys } from './replica-checks.ts';
import { drawAtomicBytes, injectedError, isInjected, latencyShares, SimDisk } from './sim-disk.ts';
import type { SimNetwork } from './sim-network.ts';
import { SimPeers } from './sim-peers.ts';
import type { BudgetListener } from './tiny-budget.ts';
import type { Trace } from './trace.ts';
import { Volume } from './volume.ts';

export interface SimMemberOptions {
  readonly config: MemberConfig;
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly trace: Trace;
  readonly truth: ReferenceHistory;
  readonly cluster?: MemberCluster;
  /** Peer discovery for automatic bootstrap. */
  readonly findPeers?: Runtime['findPeers'];
  /** Runs in each process instead of a single member. */
  readonly program?: (host: ProgramHost) => Program;
}

/** What a cluster sets and observes on each of its members. */
export interface MemberCluster {
  readonly output: OutputChecks;
  /** Whether to draw the disk's latencies and its unit of atomic writes. */
  readonly variesDisks: boolean;
  readonly isLowLatency: boolean;
  /** The part of each removed row that a store keeps in use until it is defragmented. */
  readonly gapFraction: number;
  /** Whether all members treat their disks as embedded ones do, and so must survive ENOSPC. */
  readonly limitsToDisk: boolean;
  /** Counts how often each crash point is reached. */
  readonly hits: Map<string, number>;
  /** Called at each crash point that does not crash the process. */
  readonly onCrashPoint: ((member: SimMember, name: CrashPointName) => void) | undefined;
  readonly onBudget: BudgetListener | undefined;
}

/** The process in which a {@link Program} starts and stops members. */
export interface ProgramHost {
  readonly process: SimProcess;
  /** Returns a runtime with a new peer transport. */
  runtime(): Runtime;
  /** Reports the member that is running now, if any. */
  setMember(member: Member | undefined): void;
  /** Handles a fatal error. */
  fail(error: unknown): void;
}

export interface Program {
  /** Shuts down gracefully. */
  stop(): Promise<void>;
}

/** Stores passwords in plaintext, because bcrypt takes real time. */
const plainPasswords: Runtime['passwords'] = {
  hash: (password) => Promise.resolve(password),
  matches: (password, hash) => Promise.resolve(password === hash),
};

/** Whether only the process crashes, or its host loses power. */
export type CrashKind = 'process' | 'power';

/** A crash point, the start of any file's sync, or an operation that fails for `noSpacePercent`. */
export type Moment = CrashPointName | 'sync' | 'noSpace';

/** The lasting faults of a host. */
export type HostConditions = typeof healthy;

const healthy = {
  /** Whether the supervisor leaves the process down. */
  isDown: false,
  isPaused: false,
  /** Sync latency, if it exceeds the normal one. */
  diskDelayMs: 0,
  isDiskStalled: false,
  isDiskFull: false,
  /** The share of writes, allocations and syncs that fail with ENOSPC, whatever the free space. */
  noSpacePercent: 0,
  failsSyncs: false,
};

export class SimMember {
  readonly name: string;
  readonly config: MemberConfig;
  readonly clock: HostClock;
  /** Call {@link enforceConditions} after changing them. */
  readonly conditions: HostConditions = { ...healthy };
  /** The data directory of the next startup. Replace it only while the member is down. */
  volume: Volume = new Volume();
  /** Sync latency of the disk in the absence of faults. */
  diskDelayMs: number;
  /** The disk space for the store's file. If it is set at startup, it limits the store as in an embedded member. */
  capacityBytes: number | undefined;
  crashCount = 0;
  /** If set, the member starts only in the existing process that this returns. */
  launcher: (() => SimProcess | undefined) | undefined;
  readonly #options: SimMemberOptions;
  readonly #diskStall: Gate;
  /** The last known size of the store's file, which a startup cannot ask the member for. */
  #storeBytes = 0;
  /** Armed crash points and their remaining hits. They stay armed across restarts. */
  readonly #armed = new Map<CrashPointName, { hits: number; readonly kind: CrashKind }>();
  readonly #actions = new Map<Moment, () => void>();
  #process: SimProcess | undefined;
  #calls: MemberCalls | undefined;
  #member: Member | undefined;
  #program: Program | undefined;
  #published: Member | undefined;
  #memberId: MemberId | undefined;
  #diskHangsUntilMs = 0;
  #startError: string | undefined;

  constructor(options: SimMemberOptions) {
    this.name = options.config.name;
    this.config = options.config;
    this.clock = new HostClock(options.scheduler);
    this.diskDelayMs = options.cluster?.isLowLatency ? 0.1 : 1;
    this.#options = options;
    this.#diskStall = new Gate(options.scheduler);
  }

  get disk(): MemoryDisk {
    return this.volume.disk;
  }

  get backends(): MemoryBackendFactory {
    return this.volume.backends;
  }

  /** The member ID at the last completed startup. */
  get id(): MemberId | undefined {
    return this.#memberId;
  }

  /** The Raft term, or 0 if the member is not running. */
  get term(): number {
    return this.running?.headers.header(0).raftTerm ?? 0;
  }

  /** The member's peer URL. */
  get url(): string {
    return this.config.initialCluster.find(({ name }) => name === this.name)?.peerUrls[0] ?? '';
  }

  /** The Member, if its process is alive and has finished starting. */
  get running(): Member | undefined {
    return this.#process?.alive === true ? this.#member : undefined;
  }

  /** The Member, if it can process a request now: it is running, not paused, and has its state. */
  get serving(): Member | undefined {
    const member = this.running;
    return member?.isServing === true && !this.conditions.isPaused ? member : undefined;
  }

  get needsRebuild(): boolean {
    return this.volume.defect === 'corruptStore' || this.volume.defect === 'rebuilding';
  }

  /** The current or last process. */
  get process(): SimProcess | undefined {
    return this.#process;
  }

  /** The calls of the current or last process. Like its storage, their budget outlives its members. */
  get calls(): MemberCalls | undefined {
    return this.#calls;
  }

  /** Whether the running member has joined its cluster, after which kvd serves clients. */
  get isPublished(): boolean {
    return this.#published !== undefined && this.#published === this.running;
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
    const { scheduler, config } = this.#options;
    const launched = this.launcher?.();
    if (this.alive || (this.launcher !== undefined && launched === undefined)) return;
    const simProcess: SimProcess = launched ?? new SimProcess(scheduler, (error) => this.fail(error, simProcess));
    simProcess.setPaused(this.conditions.isPaused);
    this.#process = simProcess;
    this.#member = undefined;
    this.#published = undefined;
    this.#startError = undefined;
    // A tiny log window comes with tiny write buffers, so that backpressure is common too.
    const memory = new MemberMemory(this.clock.forProcess(simProcess.guard), {
      limitBytes: 16 * config.logWindowBytesMax,
    });
    // The key table's usual share of a tiny limit would buffer no row.
    Object.defineProperty(memory, 'keyTableBytes', { value: 32_768 + config.logWindowBytesMax / 64 });
    this.#calls = new MemberCalls(memory.budget, this.#options.cluster?.output.logger ?? silentLogger);
    this.#options.cluster?.onBudget?.(memory.budget, simProcess);
    this.#program = this.#options.program?.({
      process: simProcess,
      runtime: () => this.#runtime(simProcess, memory),
      setMember: (member) => {
        if (member !== undefined) this.#started(simProcess, member);
        else if (simProcess.alive) this.#member = undefined;
      },
      fail: (error) => this.fail(error, simProcess),
    });
    if (this.#program !== undefined) return;
    const rebuildStore = this.volume.defect === 'rebuilding' ? 'yes' : config.rebuildStore;
    startMember({ ...config, rebuildStore }, this.#runtime(simProcess, memory)).then(
      (member) => {
        // A member that is installing a snapshot has no store. It gets the revision of the sender.
        if (simProcess.alive && member.isServing)
          this.#options.truth.started(this.name, member.state.store.currentRevision);
        this.#started(simProcess, member);
      },
      (error: unknown) => this.fail(error, simProcess),
    );
  }

  /** Kills the process. `power` also discards unsynced writes. */
  crash(kind: CrashKind): void {
    if (this.#process?.alive === true) this.#died(this.#process, kind);
  }

  /** Stops the member gracefully, like SIGTERM. */
  shutDown(): void {
    const simProcess = this.#process;
    const member = this.running;
    if (simProcess === undefined || member === undefined) return;
    this.#member = undefined;
    simProcess.guard(() => {
      (this.#program ?? member).stop().then(
        () => this.#died(simProcess, 'process', 'has shut down'),
        (error: unknown) => this.fail(error, simProcess),
      );
    })();
  }

  /** Crashes the process the `nth` time that it reaches the crash point `name` from now on. */
  arm(name: CrashPointName, nth: number, kind: CrashKind = 'process'): void {
    this.#armed.set(name, { hits: nth, kind });
  }

  /** Runs `action` when the process next reaches `moment`. */
  at(moment: Moment, action: () => void): void {
    this.#actions.set(moment, action);
  }

  /** Disarms all crash points. */
  disarm(): void {
    this.#actions.clear();
    this.#armed.clear();
  }

  clearConditions(): void {
    Object.assign(this.conditions, healthy);
  }

  enforceConditions(): void {
    this.#process?.setPaused(this.conditions.isPaused);
    this.#diskStall.setClosed(this.conditions.isDiskStalled);
  }

  pause(durationMs: number): void {
    this.#process?.pause(durationMs);
  }

  /** Stalls the disk: no new write becomes durable until this time has passed. */
  hangDisk(durationMs: number): void {
    this.#diskHangsUntilMs = this.#options.scheduler.nowMs + durationMs;
  }

  #died(simProcess: SimProcess, kind: CrashKind, how?: string): void {
    if (!simProcess.alive) return;
    simProcess.kill();
    this.crashCount++;
    if (how !== undefined) this.#options.trace.add(`${this.name} ${how}`);
    if (this.#memberId !== undefined) this.#options.network.died(this.#memberId);
    this.#member = undefined;
    if (kind === 'power') {
      const { random, cluster } = this.#options;
      this.disk.crash(random, cluster?.variesDisks ? drawAtomicBytes(random) : undefined);
      this.backends.crash({ keepUnflushed: random.below(3) });
    } else {
      this.backends.crash({ keepUnflushed: true });
    }
  }

  #started(simProcess: SimProcess, member: Member): void {
    if (!simProcess.alive) return;
    this.#member = member;
    this.#memberId = member.identity.memberId;
    this.#options.trace.add(`${this.name} has started at index ${member.appliedIndex}`);
    if (this.volume.defect === 'rebuilding') this.volume.defect = undefined;
    simProcess.guard(() => this.#checkRecovery(member))();
    member.published().then(
      () => (this.#published = member),
      (error: unknown) => this.fail(error, simProcess),
    );
  }

  #checkRecovery(member: Member): void {
    const { network, truth } = this.#options;
    if (this.volume.defect === 'unusable') throw new Error('it started on a corrupt or foreign data directory');
    if (network.isForked) return;
    const checker = network.raftCheckerOf(member.identity);
    if (this.volume.defect === 'rolledBack') checker.rolledBack(member.identity);
    const forgotten = checker.restarted(member.identity, member.raftStatus);
    this.#options.scheduler.report(
      forgotten ?? (member.isServing ? checkKeys(this.name, member, truth)[0] : undefined),
    );
  }

  /** Handles an error that ends a process. Unless a fault explains it, the run fails. */
  fail(error: unknown, simProcess: SimProcess): void {
    if (!simProcess.alive || error instanceof SimulatedCrash) return;
    // The member cannot start or continue. The process exits, and the operator decides what to do.
    if (error instanceof StartError) {
      this.#died(simProcess, 'process', `exits: ${error.message}`);
      this.#startError = error.message;
      return;
    }
    const { volume } = this;
    const isExplained = volume.explains(error);
    if (isExplained && volume.defect === 'corruptStore') volume.defect = 'rebuilding';
    if (isExplained || this.mayExitOn(error, this.#published !== undefined)) {
      this.#died(simProcess, 'process', `exits: ${(error as Error).message}`);
      return;
    }
    this.#options.scheduler.fail(new Error(`${this.name} failed: ${String(error)}`, { cause: error }));
  }

  /** Whether an injected disk error explains an exit. Once it is open, an embedded member must wait for space. */
  mayExitOn(error: unknown, isOpen: boolean): boolean {
    return isInjected(error, isOpen && this.#limitsToDisk);
  }

  get #limitsToDisk(): boolean {
    return this.capacityBytes !== undefined || this.#options.cluster?.limitsToDisk === true;
  }

  #hit(simProcess: SimProcess, name: CrashPointName): void {
    // A pending promise can still run code of a dead process, which must stop here.
    if (!simProcess.alive) throw new SimulatedCrash(name);
    const hits = this.#options.cluster?.hits;
    hits?.set(name, (hits.get(name) ?? 0) + 1);
    this.#reach(name);
    const armed = this.#armed.get(name);
    if (armed === undefined || --armed.hits > 0) {
      this.#options.cluster?.onCrashPoint?.(this, name);
      return;
    }
    this.#armed.delete(name);
    this.#died(simProcess, armed.kind, `crashes at ${name} (${armed.kind})`);
    throw new SimulatedCrash(name);
  }

  #reach(moment: Moment): void {
    const action = this.#actions.get(moment);
    this.#actions.delete(moment);
    action?.();
  }

  /** Runs `run` after a fraction of the disk's latency, and after any stall has ended. */
  #afterDisk(simProcess: SimProcess, fraction: number, run: () => void, normalFactor: number): void {
    const { scheduler } = this.#options;
    const delayMs = Math.max(
      normalFactor * this.diskDelayMs,
      this.conditions.diskDelayMs,
      this.#diskHangsUntilMs - scheduler.nowMs,
    );
    scheduler.after(fraction * delayMs, () => this.#diskStall.pass(simProcess.guard(run)));
  }

  /** Fatal failures are rarer, so that most waits for space are not cut short. */
  #runsOutOfSpace(simProcess: SimProcess, isFatal: boolean): boolean {
    const { random } = this.#options;
    const { noSpacePercent } = this.conditions;
    if (noSpacePercent === 0 || !simProcess.alive) return false;
    if (!chance(random, noSpacePercent) || (isFatal && !chance(random, 10))) return false;
    this.#reach('noSpace');
    return true;
  }

  /** Draws whether an operation of the store fails for lack of space. */
  #storeFailure(simProcess: SimProcess, isFatal: boolean): Error | undefined {
    const fails = (this.conditions.isDiskFull && !isFatal) || this.#runsOutOfSpace(simProcess, isFatal);
    return fails ? injectedError('backend', 'ENOSPC', isFatal) : undefined;
  }

  #freeBytes(): number | undefined {
    if (this.capacityBytes === undefined) return undefined;
    this.#storeBytes = this.serving?.state.backend.sizeBytes() ?? this.#storeBytes;
    return this.capacityBytes - this.#storeBytes;
  }

  #runtime(simProcess: SimProcess, memory: MemberMemory): Runtime {
    const { scheduler, random, network, truth, cluster } = this.#options;
    const vary = (max: number): number => (cluster?.variesDisks ? logUniform(random, 1, max) : 1);
    // A store that syncs more slowly than the log exposes any missing wait for it.
    const storeFactor = vary(50);
    const crash = { hit: (name: CrashPointName) => this.#hit(simProcess, name) };
    const clock = this.clock.forProcess(simProcess.guard);
    return {
      clock,
      random,
      disk: new SimDisk(this.disk, {
        wait: (access) => {
          if (access === 'sync' && simProcess.alive) this.#reach('sync');
          return new Promise((resolve) => this.#afterDisk(simProcess, latencyShares[access], resolve, vary(8)));
        },
        isFull: () => this.conditions.isDiskFull,
        runsOutOfSpace: (isFatal) => (this.#runsOutOfSpace(simProcess, isFatal) ? random : undefined),
        freeBytes: () => this.#freeBytes(),
        failsSyncs: () => this.conditions.failsSyncs,
      }),
      limitsToDisk: this.#limitsToDisk,
      backends: withFaults(
        simProcess,
        this.backends.forProcess({
          crash,
          gapFraction: cluster?.gapFraction,
          // A failed flush stands for lmdb's meta page.
          schedule: (step, run) =>
            this.#afterDisk(simProcess, 1, () => run(this.#storeFailure(simProcess, step === 'flush')), storeFactor),
        }),
        (isFatal) => this.#runsOutOfSpace(simProcess, isFatal),
      ),
      peers: new SimPeers(network, simProcess, this.url, clock.wallMs),
      findPeers: this.#options.findPeers,
      logger: cluster?.output.logger ?? silentLogger,
      meter: cluster?.output.meterOf(simProcess) ?? silentMeter,
      crash,
      checksum: crc32c,
      passwords: plainPasswords,
      onRejected: (error) => this.fail(error, simProcess),
      onFatal: (error) => this.fail(error, simProcess),
      memory,
      onChanges: (revision, changes) => {
        if (!simProcess.alive || network.isForked) return;
        truth.record(this.name, revision, changes, scheduler.nowMs);
        // All members run the current release, and no workload requests a downgrade.
        if (this.serving?.state.members.hasLegacyHistory === true)
          scheduler.report(`the cluster version decreased on ${this.name}`);
      },
    };
  }
}

/** Holds callbacks while something is stalled, and runs them in order when it resumes. */
class Gate {
  readonly #scheduler: Scheduler;
  #held: (() => void)[] = [];
  #isClosed = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  setClosed(isClosed: boolean): void {
    this.#isClosed = isClosed;
    if (!isClosed) for (const run of this.#held.splice(0)) this.#scheduler.after(0, () => this.pass(run));
  }

  pass(run: () => void): void {
    if (this.#isClosed) this.#held.push(run);
    else run();
  }
}

/** Lets a store's files run out of space, and stops the pending promises of a dead process from touching them. */
function withFaults(
  simProcess: SimProcess,
  backends: BackendFactory,
  runsOutOfSpace: (isFatal: boolean) => boolean,
): BackendFactory {
  const guarded = <T>(call: () => Promise<T>): Promise<T> => (simProcess.alive ? call() : new Promise(() => {}));
  const allocating = <T>(isFatal: boolean, call: () => Promise<T>): Promise<T> =>
    runsOutOfSpace(isFatal) ? Promise.reject(injectedError('backend', 'ENOSPC', isFatal)) : guarded(call);
  return {
    open: (name, reading) => allocating(false, () => backends.open(name, reading)),
    exists: (name) => guarded(() => backends.exists(name)),
    replace: (from, to) => allocating(true, () => backends.replace(from, to)),
    remove: (name) => guarded(() => backends.remove(name)),
  };
}
