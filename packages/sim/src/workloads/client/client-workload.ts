/**
 * The base of workloads that run the real client in application processes, over any topology. It
 * runs their loops, and requires progress from every loop once a quorum is healthy.
 */
import { type Random, SimulatedCrash, sleep } from '@quorate/base';
import { ClosedError, KvError, LeaseLostError, type Limits, Namespace, RpcError, StatusCode } from '@quorate/client';
import { callerAccess } from '@quorate/client/internal';
import { type KvErrorCode, services } from '@quorate/proto';
import { appFaults } from '../../apps/app-faults.ts';
import { CallFaults, drawCallFaultRates } from '../../apps/call-faults.ts';
import type { SimApp } from '../../apps/sim-app.ts';
import { epochMs } from '../../cluster/host-clock.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import type { MarkReached } from '../../cluster/sometimes.ts';
import { operatorActions } from '../../faults/operator-actions.ts';
import { type Calm, calmOf } from '../topology/calm.ts';
import { RemoteClients } from '../topology/remote-clients.ts';
import { embeddedTopologies, type Handle, type Topology } from '../topology/topology.ts';
import type { Workload, WorkloadContext, WorkloadType } from '../workload.ts';
import { KeyHistory } from './key-history.ts';
import { idleLeftMs, untilActiveMs } from './load-shape.ts';

/** One process of an application. */
export interface Actor extends Handle {
  /** The workload's own keys. */
  readonly space: Namespace;
  /** Scales its think times and critical sections during the fault phase. */
  readonly pace: number;
  /** Whether its handlers fail every job, as a bad release does. All processes of an application agree. */
  readonly isBroken: boolean;
}

/** Something that a process does repeatedly. */
interface Loop {
  readonly what: string;
  readonly actor: Actor;
  hasSucceeded: boolean;
  hasEnded: boolean;
}

/** The reason with which workloads abort their calls. */
export class Aborted extends Error {}

/** Time for a few round trips with the message delays of a seed without faults. */
export const promptMs = 1_000;

/** Timers fire up to this late, because they take whole milliseconds. */
export const timerSlackMs = 2;

/** Interval at which a long think time checks whether it must end early. */
const thinkStepMs = 250;

/** The longest TTL of the leases that workloads wait for. */
const shortTtl = 5;

/** Errors that no fault explains, because every application has the permissions that it needs. */
const unexpectedCodes: readonly KvErrorCode[] = ['permissionDenied', 'userEmpty', 'authFailed', 'learner'];

export const remoteOnly: Partial<WorkloadType> = { excludes: ['embedded', 'shared-directory', 'fleet'] };

/** For a workload that brings its own cluster and faults. */
export const ownCluster: Partial<WorkloadType> = { ...remoteOnly, faults: [] };

export function clientWorkload(
  name: string,
  Type: new (context: WorkloadContext, name: string) => Workload & { start(): void },
  overrides: Partial<WorkloadType> = {},
): WorkloadType {
  return {
    name,
    testsClient: true,
    faults: [...appFaults, ...operatorActions.filter((type) => type.name === 'compact')],
    start(context) {
      const workload = new Type(context, name);
      workload.start();
      return workload;
    },
    ...overrides,
  };
}

export abstract class ClientWorkload implements Workload {
  protected readonly context: WorkloadContext;
  protected readonly random: Random;
  /** What the cluster applied to the workload's keys. */
  protected readonly history: KeyHistory;
  protected phase: 'faults' | 'healed' | 'stopped' = 'faults';
  /** The last revision before the quorum was healed. */
  protected healedRevision = 0;
  protected readonly topology: Topology;
  /** Set in a seed without faults. */
  protected readonly calm: Calm | undefined;
  protected readonly callFaults: CallFaults;
  /** False for a workload that checks the client's own retries, which call faults bypass. */
  protected readonly hasCallFaults: boolean = true;
  /** False for a workload whose workers never close, so that their leases are not leaked. */
  protected readonly endsLeases: boolean = true;
  /** Number of steps after which a dense load slows down, which bounds the cost of a seed. */
  protected denseStepsLeft = 40;
  /** Share of the applications whose connections are reset once after the healing. */
  protected readonly lastResetPercent: number = 50;
  readonly #name: string;
  readonly #loops: Loop[] = [];
  /** Share of the delays that are drawn around the product's timers. */
  readonly #alignedPercent: number;
  /** Share of the critical sections in which {@link disturb} injects a fault. */
  readonly #disturbPercent: number;
  /** Whether a process has yet to crash after the quorum was healed. */
  #hasLastCrash: boolean;
  /** Whether a process has yet to outlast its leases in a critical section. */
  #hasLongFault: boolean;
  /** The applications whose connections have had their chance of a reset after the healing. */
  readonly #lastResets = new Set<SimApp>();
  #idCount = 0;

  constructor(context: WorkloadContext, name: string) {
    this.context = context;
    this.random = context.random;
    this.history = new KeyHistory(context.cluster.truth, `app/${name}/`);
    this.#name = name;
    this.topology = embeddedTopologies.get(context.cluster) ?? new RemoteClients(context, name);
    this.#alignedPercent = pick(this.random, [0, 25, 60]);
    this.calm = calmOf(context.cluster);
    this.#disturbPercent = this.calm === undefined ? pick(this.random, [0, 5, 20]) : 0;
    this.#hasLongFault = this.calm === undefined && chance(this.random, 60);
    this.#hasLastCrash = chance(this.random, 60);
    const random = context.cluster.fork(`call faults of ${name}`);
    this.callFaults = new CallFaults({
      random,
      rates: drawCallFaultRates(random),
      isActive: () => this.phase === 'faults' && this.calm === undefined,
      log: (text) => context.trace.addFault(text),
    });
    this.compactOften(10);
  }

  /** Registers the checks and spawns the applications. */
  abstract start(): void;

  healed(members: readonly SimMember[]): void {
    this.phase = 'healed';
    this.healedRevision = this.context.cluster.truth.lastRevision;
    this.topology.healed(members);
  }

  stop(): void {
    this.phase = 'stopped';
    this.topology.stop();
  }

  waitingFor(): string | undefined {
    const missing = this.#unfinishedLoop() ?? this.missing();
    return missing === undefined ? undefined : `${this.#name}: ${missing}`;
  }

  /** Requires that nothing keeps renewing a lease. Those with other workloads' keys are theirs. */
  async probe(): Promise<void> {
    if (!this.endsLeases) return;
    const { cluster } = this.context;
    await cluster.waitFor(() => {
      const leases = cluster.leader()?.serving?.state.leases;
      const isOwn = (id: bigint): boolean => leases!.keysOf(id).every((key) => key.startsWith(this.history.prefix));
      const leaked = leases?.list().find((id) => leases.ttlOf(id) <= shortTtl && isOwn(id));
      return leaked === undefined ? undefined : `${this.#name}: the lease ${leaked.toString(16)} to expire`;
    });
  }

  /** Names further progress that the current phase requires. */
  protected missing(): string | undefined {
    return undefined;
  }

  protected get nowMs(): number {
    return this.context.scheduler.nowMs;
  }

  /** The time on the applications' wall clocks. */
  protected get wallMs(): number {
    return Math.floor(epochMs + this.nowMs);
  }

  /** Whether no fault can explain an error now. */
  protected get isCalm(): boolean {
    return this.calm?.isInEffect === true;
  }

  /** Whether guarantees that depend on the rate of the members' clocks apply. */
  protected get hasAccurateClocks(): boolean {
    return this.context.cluster.clockDrift === 0;
  }

  /** Whether no `ttl` may expire early. A sole voter takes a jump of its wall clock for downtime. */
  protected get keepsTtls(): boolean {
    return this.hasAccurateClocks && !this.context.cluster.hasClockJumped;
  }

  /**
   * Starts `count` applications. `main` runs in each of their processes. All but one may leave for
   * good when their process exits, so that no fresh process repairs what they left behind.
   */
  protected spawn(role: string, count: number, main: (actor: Actor, i: number) => unknown, isReliable = false): void {
    const { load, trace } = this.context;
    const departurePercent = pick(this.random, [0, 0, 20, 100]);
    const departed = new Set<number>();
    for (let i = 0; i < count; i++) {
      const name = `${role}${i + 1}`;
      const pace = Math.min(2, load.pace * (load.skew > 1 ? logUniform(this.random, 1, load.skew) : 1));
      const isBroken = chance(this.random, 15);
      let startCount = 0;
      const start = async (handle: Handle): Promise<void> => {
        const percent = this.phase === 'faults' ? departurePercent : 75;
        if (startCount++ > 0 && departed.size < count - 1 && chance(this.random, percent)) departed.add(i);
        if (departed.has(i)) trace.addFault(`${name} has left for good`);
        else await main({ ...handle, pace, isBroken, space: this.#spaceOf(handle, isReliable) }, i);
      };
      this.topology.run({ name, isReliable, main: start });
    }
  }

  /**
   * Declares a path that makes up for a fault. It would equally hide a bug in the normal path, so
   * a seed without faults may take it only `countMax` times.
   */
  protected fallback(what: string, countMax = 0): MarkReached {
    let count = 0;
    return (condition = true) => {
      if (!condition || this.calm?.isUndisturbedSince(this.nowMs - promptMs) !== true) return;
      this.expect(++count <= countMax, () => `without any fault, ${what} (${count} times)`);
    };
  }

  /** The `onProblem` listener of every recipe. Nothing impairs one in a seed without faults. */
  protected readonly onProblem = (problem: unknown): void => {
    if (problem !== undefined) this.context.cluster.output.check(String(problem));
    this.fallback(`a recipe reported ${problem}`)(problem !== undefined);
  };

  /** Declares a rare path that at least `percentMin` of this workload's seeds reach. */
  protected sometimes(what: string, percentMin?: number): MarkReached {
    return this.context.cluster.sometimes.declare(`${this.#name}: ${what}`, percentMin);
  }

  /**
   * Runs `step` until the workload stops. It may fail like any call, or resolve with false, but must
   * succeed at least once after the quorum was healed.
   */
  protected repeat(actor: Actor, what: string, step: () => Promise<unknown>, restMsMax = 1_500): void {
    const loop = { what, actor, hasSucceeded: false, hasEnded: false };
    this.#loops.push(loop);
    this.runIn(actor, async () => {
      for (;;) {
        const maxMs = this.#paced(actor, loop.hasSucceeded ? 4 * restMsMax : restMsMax);
        await this.think(actor, maxMs, () => this.phase === 'stopped');
        if (this.phase === 'stopped') break;
        const isHealed = this.phase === 'healed';
        const isSuccess = await this.#succeeds(step);
        this.denseStepsLeft--;
        if (isSuccess) this.context.tally(`${this.#name} steps`);
        loop.hasSucceeded ||= isHealed && isSuccess;
      }
      loop.hasEnded = true;
    });
  }

  /**
   * Marks the start of a critical section, in which the process sometimes crashes, pauses or is
   * partitioned. One crash, and one connection reset per application, may follow the healing, so
   * that no later fault helps the client recover.
   */
  protected disturb(actor: Actor): void {
    if (this.phase === 'healed' && this.#hasLastCrash) {
      this.#hasLastCrash = false;
      this.strike(actor, 'crashes');
    } else if (this.phase === 'healed' && !this.#lastResets.has(actor.app)) {
      this.#lastResets.add(actor.app);
      if (chance(this.random, this.lastResetPercent)) this.resetAtRequest(actor, 1 + this.random.below(4));
    } else if (this.phase === 'faults' && chance(this.random, this.#disturbPercent)) {
      this.strike(actor, pick(this.random, ['crashes', 'pauses', 'is partitioned'] as const));
    }
  }

  /**
   * Like {@link disturb}, and then stays in the critical section for up to `maxMs`. Once in most
   * seeds, it stays through a pause or a partition that outlasts the process's leases.
   */
  protected async stayInSection(actor: Actor, maxMs: number): Promise<void> {
    if (this.phase === 'faults' && this.#hasLongFault && chance(this.random, 30)) {
      this.#hasLongFault = false;
      const forMs = 2_000 + this.random.below(2_500);
      this.strike(actor, pick(this.random, ['pauses', 'is partitioned'] as const), forMs);
      await sleep(actor.clock, forMs + this.random.below(400) - 200);
    } else {
      this.disturb(actor);
      await this.rest(actor, this.#paced(actor, maxMs));
    }
    const { load } = this.context;
    if (load.idle?.holds === true) await sleep(actor.clock, idleLeftMs(load, this.nowMs));
  }

  /** Resets the connections of a process when its `nth` request from now reaches a member. */
  protected resetAtRequest({ app, id }: Actor, nth: number): void {
    if (!app.isTarget) return;
    this.context.trace.addFault(`the connections of ${id} will be reset at its request ${nth} from now`);
    app.resetAtRequest(nth);
  }

  /** Injects a fault into a process now. A disconnection is a partition that starts with a reset. */
  protected strike(
    { app, id }: Actor,
    fault: 'crashes' | 'pauses' | 'is partitioned' | 'is disconnected',
    forMs: number = fault === 'crashes' ? logUniform(this.random, 1, 1_000) : 1 + this.random.below(4_000),
  ): void {
    const { scheduler, trace } = this.context;
    trace.addFault(`${id} ${fault} for ${forMs} ms`);
    // The process must first finish its current turn.
    scheduler.after(0, () => {
      if (fault === 'pauses') app.pause(forMs);
      else if (fault === 'crashes') app.crash();
      else if (this.phase === 'faults') app.cut(forMs);
      if (fault === 'is disconnected' && this.phase === 'faults') app.resetConnections();
    });
    if (fault === 'crashes') scheduler.after(forMs, () => app.start());
  }

  /** In this share of the seeds, keeps compacting nearly all history during the fault phase. */
  protected compactOften(percent: number): void {
    const { cluster, trace } = this.context;
    if (!chance(this.random, percent)) return;
    trace.addFault('the history is compacted several times per second');
    cluster.spawn(this.#keepCompacting());
  }

  /** Runs `task` in the background. A rejection fails the simulation, unless the process or its handle is gone. */
  protected runIn(actor: Handle, task: () => Promise<unknown>): void {
    task().catch((error: unknown) => {
      const isClosed = error instanceof ClosedError && actor.isClosing();
      if (actor.process.alive && !isClosed) this.context.scheduler.fail(error);
    });
  }

  /** Sleeps for up to `maxMs`, usually for much less. */
  protected rest(actor: Actor, maxMs: number): Promise<void> {
    return sleep(actor.clock, this.drawMs(actor, maxMs));
  }

  /** Rests until `isOver` returns true at the latest, and then waits until the load lets work start. */
  protected async think(actor: Actor, maxMs: number, isOver: () => boolean): Promise<void> {
    const { load, faultsMs } = this.context;
    for (let leftMs = this.drawMs(actor, maxMs); leftMs > 0 && !isOver(); leftMs -= thinkStepMs)
      await sleep(actor.clock, Math.min(leftMs, thinkStepMs));
    const waitMs = Math.min(untilActiveMs(load, this.nowMs), faultsMs - this.nowMs);
    if (waitMs > 0 && !isOver()) await sleep(actor.clock, waitMs);
  }

  /** Starts `count` steps in the same turn. Resolves with whether any of them succeeded. */
  protected async concurrently(count: number, step: () => Promise<unknown>): Promise<boolean> {
    const steps = Array.from({ length: count }, () => this.#succeeds(step));
    return (await Promise.all(steps)).includes(true);
  }

  /** Resolves with undefined if `task` fails with an error that faults explain. */
  protected attempt<T>(task: Promise<T>): Promise<T | undefined> {
    return task.catch((error: unknown) => this.tolerate(error));
  }

  /** Sleeps until the workload's processes have started `count` more calls, or for `maxMs`. */
  protected async restForCalls({ clock }: Actor, count: number, maxMs: number): Promise<void> {
    const timeout = sleep(clock, maxMs);
    for (let i = 0; i < count; i++) await Promise.race([this.callFaults.nextCall(), timeout]);
    // This process may be paused or dead, unlike the one that made the call.
    await sleep(clock, 1);
  }

  /** Draws a delay of up to `maxMs`, sometimes around one of the product's timers. */
  protected drawMs({ timers }: Handle, maxMs: number): number {
    const alignedMs = chance(this.random, this.#alignedPercent) ? timers.drawMs(this.random, maxMs) : undefined;
    return alignedMs ?? logUniform(this.random, 1, maxMs);
  }

  /** Draws a timeout, an abort signal or neither. */
  protected limits(actor: Actor): Limits {
    if (chance(this.random, this.phase === 'faults' ? 50 : 85)) return {};
    const afterMs = this.drawMs(actor, 4_000);
    if (chance(this.random, 60)) return { timeoutMs: afterMs };
    const abort = new AbortController();
    actor.clock.after(afterMs, () => abort.abort(new Aborted()));
    return { signal: abort.signal };
  }

  /** Sometimes returns a promise that never settles, for the callback of a call that `limits` will stop. */
  protected drawHang({ timeoutMs, signal }: Limits): Promise<never> | undefined {
    const mayHang = (timeoutMs ?? signal) !== undefined && this.phase === 'faults' && this.calm === undefined;
    return mayHang && chance(this.random, 10) ? new Promise(() => {}) : undefined;
  }

  /** Returns a string that is unique in this workload. */
  protected newId({ id }: Actor): string {
    return `${id}.${++this.#idCount}`;
  }

  /** Rethrows an error that faults cannot explain. */
  protected tolerate(error: unknown): undefined {
    const types = [RpcError, KvError, LeaseLostError, Aborted, SimulatedCrash];
    if (!types.some((Type) => error instanceof Type)) throw error;
    this.context.cluster.output.check(String(error));
    if (error instanceof KvError && unexpectedCodes.includes(error.code)) throw error;
    const isOutage =
      error instanceof LeaseLostError || (error as { status?: number }).status === StatusCode.UNAVAILABLE;
    this.expect(!isOutage || !this.isCalm, () => `without any fault, a call failed with ${error}`);
  }

  /** Reports a violation unless `condition` holds. */
  protected expect(condition: boolean, violation: () => string): void {
    if (!condition) this.context.scheduler.report(`${this.#name}: ${violation()}`);
  }

  /** Reports a violation if `isWrong` holds now and still does after due timers have fired. */
  protected expectSoonNot(isWrong: () => boolean, violation: string): void {
    if (!this.hasAccurateClocks || !isWrong()) return;
    this.context.scheduler.after(timerSlackMs, () => this.expect(!isWrong(), () => violation));
  }

  /** In a seed without faults, reports a violation unless `isDone` holds after `limitMs`. */
  protected expectWithin(limitMs: number, isDone: () => boolean, what: string): void {
    const sinceMs = this.nowMs;
    if (this.calm?.isUndisturbedSince(sinceMs) !== true) return;
    this.context.scheduler.after(limitMs, () => {
      const isLate = this.calm!.isUndisturbedSince(sinceMs) && !isDone();
      this.expect(!isLate, () => `without any fault, ${what} took more than ${Math.round(limitMs)} ms`);
    });
  }

  /** Like {@link expectWithin}, for a task. Settles like it. */
  protected promptly<T>(limitMs: number, what: string, task: Promise<T>): Promise<T> {
    if (this.calm === undefined) return task;
    let isDone = false;
    this.expectWithin(limitMs, () => isDone, what);
    return task.finally(() => (isDone = true));
  }

  /** Whether the process has been running without a pause since `sinceMs`. */
  protected hasRunSince({ app, process: simProcess }: Actor, sinceMs: number): boolean {
    return simProcess.alive && app.pausedUntilMs + timerSlackMs < sinceMs;
  }

  protected log({ id }: Actor, text: string): void {
    this.context.trace.add(`${id} ${text}`);
  }

  async #keepCompacting(): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    for (; this.phase === 'faults'; await scheduler.sleep(logUniform(random, 50, 1_000))) {
      const revision = cluster.truth.lastRevision - random.below(2);
      if (revision > 1)
        void cluster.requests.send(pick(random, cluster.members), services.kv.methods.compact, { revision });
    }
  }

  /** A step succeeds unless it rejects, or resolves with false. */
  #succeeds(step: () => Promise<unknown>): Promise<boolean> {
    const failed = (error: unknown): boolean => this.tolerate(error) ?? false;
    return step().then((result) => result !== false, failed);
  }

  #paced({ pace }: Actor, maxMs: number): number {
    return this.phase === 'faults' && (pace > 1 || this.denseStepsLeft > 0) ? Math.ceil(pace * maxMs) : maxMs;
  }

  #spaceOf(handle: Handle, isReliable: boolean): Namespace {
    const { db, id, clock } = handle;
    if (isReliable || !this.hasCallFaults) return db.namespace(this.history.prefix);
    const target = { id, clock, drawDelayMs: (maxMs: number) => this.drawMs(handle, maxMs) };
    return new Namespace(this.callFaults.wrap(callerAccess.callerOf(db), target), this.history.prefix);
  }

  #unfinishedLoop(): string | undefined {
    const isStopped = this.phase === 'stopped';
    const loop = this.#loops.find(
      ({ actor, hasEnded, hasSucceeded }) => actor.process.alive && !(isStopped ? hasEnded : hasSucceeded),
    );
    return loop && `${loop.actor.id} to ${isStopped ? 'finish' : 'succeed at'} ${loop.what}`;
  }
}

/** Whether the error promises that a write had no effect. */
export function isDefinite(error: unknown): boolean {
  if (error instanceof RpcError) return !error.sent;
  const unknown: readonly number[] = [StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED, StatusCode.CANCELLED];
  return error instanceof KvError && !unknown.includes(error.status);
}
