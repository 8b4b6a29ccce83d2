/**
 * The base of workloads that run the real client in application processes. It starts the
 * applications, runs their loops, and requires progress from every loop once a quorum is healthy.
 */
import { type Random, sleep } from '@quorate/base';
import { KvError, LeaseLostError, type Limits, type Namespace, RpcError, StatusCode } from '@quorate/client';
import { services } from '@quorate/proto';
import { memberDefaults } from '@quorate/server';
import { appFaults } from '../../apps/app-faults.ts';
import { describeMessageFaults, drawMessageFaults, jitter, type MessageFaults } from '../../apps/message-faults.ts';
import type { AppContext, SimApp } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import { operatorActions } from '../../faults/operator-actions.ts';
import type { Workload, WorkloadContext, WorkloadType } from '../workload.ts';
import { KeyHistory } from './key-history.ts';

/** One process of an application. */
export interface Actor extends AppContext {
  readonly app: SimApp;
  /** The workload's own keys. */
  readonly space: Namespace;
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

/** Timers fire up to this late, because they take whole milliseconds. */
export const timerSlackMs = 2;

export function clientWorkload(
  name: string,
  percent: number,
  Type: new (context: WorkloadContext, name: string) => Workload,
): WorkloadType {
  return {
    name,
    percent,
    testsClient: true,
    sizes: [1, 1, 1, 2, 3, 3],
    settings: (random) => ({
      exactlyOnce: chance(random, 50) ? 'off' : memberDefaults.exactlyOnce,
      requestTimeoutBaseMs: memberDefaults.requestTimeoutBaseMs,
      // The members' rare paths cost CPU time, and other workloads cover them.
      ...(chance(random, 85) && {
        snapshotCount: 10_000,
        indexFileVersionsMin: 10_000,
        walSegmentBytes: 65_536,
        backendBatchLimit: 1_000,
        backendBatchIntervalMs: 1_000,
      }),
    }),
    faults: [...appFaults, ...operatorActions.filter((type) => type.name === 'compact')],
    start: (context) => new Type(context, name),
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
  /** Whether the applications can reach every member again. */
  protected reachesAllMembers = false;
  readonly #name: string;
  readonly #apps: SimApp[] = [];
  readonly #loops: Loop[] = [];
  /** These last throughout the fault phase. */
  readonly #messageFaults: MessageFaults;
  /** Share of the critical sections in which {@link disturb} injects a fault. */
  readonly #disturbPercent: number;
  /** Whether a process has yet to crash after the quorum was healed. */
  #hasLastCrash: boolean;
  /** The applications whose connections have yet to be reset after the quorum was healed. */
  readonly #lastResets = new Set<SimApp>();
  #idCount = 0;

  constructor(context: WorkloadContext, name: string) {
    this.context = context;
    this.random = context.random;
    this.history = new KeyHistory(context.cluster.truth, `app/${name}/`);
    this.#name = name;
    this.#messageFaults = drawMessageFaults(this.random);
    this.#disturbPercent = pick(this.random, [0, 5, 20]);
    this.#hasLastCrash = chance(this.random, 60);
    context.trace.addFault(`of the messages of ${name}, ${describeMessageFaults(this.#messageFaults)}`);
    this.compactOften(10);
  }

  /**
   * Also makes the members outside the quorum unreachable, so that clients must fail over. A watch
   * on a reachable member without a leader waits, as documented. Short delays continue: a race
   * that leaves a client stuck now is not hidden by a later fault.
   */
  healed(members: readonly SimMember[]): void {
    this.phase = 'healed';
    this.healedRevision = this.context.cluster.truth.lastRevision;
    const others = this.context.cluster.members.filter((member) => !members.includes(member)).map(({ name }) => name);
    this.reachesAllMembers = others.length === 0;
    for (const app of this.#apps) {
      app.heal();
      if (app.isTarget) app.messageFaults = jitter;
      if (app.isTarget && chance(this.random, 50)) this.#lastResets.add(app);
      app.cut(Number.POSITIVE_INFINITY, others);
      if (others.length > 0 && chance(this.random, 85)) app.resetConnections();
    }
  }

  stop(): void {
    this.phase = 'stopped';
    for (const app of this.#apps) app.heal();
  }

  waitingFor(): string | undefined {
    const missing = this.#unfinishedLoop() ?? this.missing();
    return missing === undefined ? undefined : `${this.#name}: ${missing}`;
  }

  /** Names further progress that the current phase requires. */
  protected missing(): string | undefined {
    return undefined;
  }

  protected get nowMs(): number {
    return this.context.scheduler.nowMs;
  }

  /** Whether guarantees that depend on the rate of the members' clocks apply. */
  protected get hasAccurateClocks(): boolean {
    return this.context.cluster.clockDrift === 0;
  }

  /** Starts `count` applications. `main` runs in each of their processes. */
  protected spawn(role: string, count: number, main: (actor: Actor) => unknown, isReliable = false): void {
    for (let i = 1; i <= count; i++) {
      const app: SimApp = appsOf(this.context.cluster).add({
        name: `${role}${i}`,
        isReliable,
        client: { dialTimeoutMs: pick(this.random, [500, 2_000]) },
        main: async (context) => {
          await main({ ...context, app, space: context.db.namespace(this.history.prefix) });
          // The process lives on, so that whatever its client leaks stays visible.
          await new Promise(() => {});
        },
      });
      if (!isReliable) app.messageFaults = this.#messageFaults;
      this.#apps.push(app);
    }
  }

  /**
   * Runs `step` until the workload stops. It may fail like any call, but must resolve to true at
   * least once after the quorum was healed.
   */
  protected repeat(actor: Actor, what: string, step: () => Promise<boolean>, restMsMax = 1_500): void {
    const loop = { what, actor, hasSucceeded: false, hasEnded: false };
    this.#loops.push(loop);
    this.background(async () => {
      for (;;) {
        await this.rest(actor, loop.hasSucceeded ? 4 * restMsMax : restMsMax, () => this.phase === 'stopped');
        if (this.phase === 'stopped') break;
        const isHealed = this.phase === 'healed';
        const isSuccess = await step().catch((error: unknown) => this.tolerate(error));
        if (isSuccess) this.context.tally(`${this.#name} steps`);
        loop.hasSucceeded ||= isHealed && isSuccess === true;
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
    } else if (this.phase === 'healed' && this.#lastResets.delete(actor.app)) {
      const nth = 1 + this.random.below(4);
      this.context.trace.addFault(`the connections of ${actor.id} will be reset at its request ${nth} from now`);
      actor.app.resetAtRequest(nth);
    } else if (this.phase === 'faults' && chance(this.random, this.#disturbPercent)) {
      this.strike(actor, pick(this.random, ['crashes', 'pauses', 'is partitioned'] as const));
    }
  }

  /** Injects a fault into a process now. */
  protected strike({ app, id }: Actor, fault: 'crashes' | 'pauses' | 'is partitioned'): void {
    const { random } = this;
    const { scheduler, trace } = this.context;
    const forMs = fault === 'crashes' ? logUniform(random, 1, 1_000) : 1 + random.below(4_000);
    trace.addFault(`${id} ${fault} for ${forMs} ms`);
    // The process must first finish its current turn.
    scheduler.after(0, () => {
      if (fault === 'pauses') app.pause(forMs);
      else if (fault === 'crashes') app.crash();
      else if (this.phase === 'faults') app.cut(forMs);
    });
    if (fault === 'crashes') scheduler.after(forMs, () => app.start());
  }

  /** In this share of the seeds, keeps compacting nearly all history during the fault phase. */
  protected compactOften(percent: number): void {
    const { random } = this;
    const { cluster, scheduler, trace } = this.context;
    if (!chance(random, percent)) return;
    trace.addFault('the history is compacted several times per second');
    this.background(async () => {
      for (; this.phase === 'faults'; await scheduler.sleep(logUniform(random, 50, 1_000))) {
        const revision = cluster.truth.lastRevision - random.below(2);
        if (revision > 1)
          void cluster.requests.send(pick(random, cluster.members), services.kv.methods.compact, { revision });
      }
    });
  }

  /** Runs `task` without waiting for it. A rejection fails the simulation. */
  protected background(task: () => Promise<unknown>): void {
    task().catch((error: unknown) => this.context.scheduler.fail(error));
  }

  /** Sleeps for up to `maxMs`, usually for much less, or until `isOver` returns true. */
  protected async rest({ clock }: Actor, maxMs: number, isOver?: () => boolean): Promise<void> {
    for (let leftMs = logUniform(this.random, 1, maxMs); leftMs > 0 && isOver?.() !== true; leftMs -= 250) {
      await sleep(clock, Math.min(leftMs, 250));
    }
  }

  /** Draws a timeout, an abort signal or neither. */
  protected limits({ clock }: Actor): Limits {
    if (chance(this.random, this.phase === 'faults' ? 50 : 85)) return {};
    const afterMs = logUniform(this.random, 1, 4_000);
    if (chance(this.random, 60)) return { timeoutMs: afterMs };
    const abort = new AbortController();
    clock.after(afterMs, () => abort.abort(new Aborted()));
    return { signal: abort.signal };
  }

  /** Returns a string that is unique in this workload. */
  protected newId({ id }: Actor): string {
    return `${id}.${++this.#idCount}`;
  }

  /** Rethrows an error that faults cannot explain. */
  protected tolerate(error: unknown): undefined {
    if (![RpcError, KvError, LeaseLostError, Aborted].some((Type) => error instanceof Type)) throw error;
  }

  /** Reports a violation unless `condition` holds. */
  protected expect(condition: boolean, violation: () => string): void {
    if (!condition) this.context.scheduler.fail(new Error(`${this.#name}: ${violation()}`));
  }

  /** Reports a violation if `isWrong` holds now and still does after due timers have fired. */
  protected expectSoonNot(isWrong: () => boolean, violation: string): void {
    if (!this.hasAccurateClocks || !isWrong()) return;
    this.context.scheduler.after(timerSlackMs, () => this.expect(!isWrong(), () => violation));
  }

  /** Whether the process has been running without a pause since `sinceMs`. */
  protected hasRunSince({ app, process: simProcess }: Actor, sinceMs: number): boolean {
    return simProcess.alive && app.pausedUntilMs + timerSlackMs < sinceMs;
  }

  protected log({ id }: Actor, text: string): void {
    this.context.trace.add(`${id} ${text}`);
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
