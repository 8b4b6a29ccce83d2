/** Runs the user's functions once, on a new cluster with a given seed and fault plan. */

import type { EventEmitter } from 'node:events';
import nodeProcess from 'node:process';
import { setImmediate } from 'node:timers/promises';
import { SimulatedCrash } from '@quorate/base';
import { replaceSystem } from '@quorate/client/internal';
import { appsOf } from '../apps/sim-apps.ts';
import { SimCluster } from '../cluster/sim-cluster.ts';
import { ClientTriggers } from '../faults/client-triggers.ts';
import { FaultInjector, type PlannedFault } from '../faults/injector.ts';
import { EventLivelock, type Scheduler } from '../scheduler.ts';
import { EmbeddedMembers } from './embedded-members.ts';
import { containEscapes, detectEscapes, EscapeError } from './escapes.ts';
import { type Baseline, typeNamesByKind } from './fault-kinds.ts';
import { LivelockDetector, LivelockError, type LivelockLimit, livelockLimit } from './livelocks.ts';
import type { ProcessContext, RunContext, Settings } from './options.ts';
import { currentProcess, outsideProcesses } from './process-context.ts';
import { Processes } from './processes.ts';
import { ScriptedFaults } from './scripted-faults.ts';
import { SharedPromises } from './shared-promises.ts';
import { compactHistory, compactionLeadMs } from './targeted-faults.ts';
import { Timeline } from './timeline.ts';
import { virtualizeGlobals } from './virtual-globals.ts';

export interface RunOptions {
  readonly seed: number;
  readonly plan: readonly PlannedFault[];
  /** A lower threshold for livelocks, which makes a known one faster to reproduce. */
  readonly limit?: LivelockLimit | undefined;
  /** What a dead process keeps: promises that other processes settle, or those and its timers. */
  readonly survives?: 'promises' | 'timers' | undefined;
}

export interface RunResult extends Baseline {
  /** Present if the run failed. Anything can be thrown, even undefined. */
  readonly failure?: { readonly error: unknown };
  /** Whether the run reached its time limit after a process had crashed or exited. */
  readonly isStuckAfterLoss: boolean;
  /** The processes that a promise tied to another process. */
  readonly shared: Pick<SharedPromises, keyof SharedPromises & `${string}Name`>;
  /** Describes the first scripted fault that could not be injected. */
  readonly skippedFault: string | undefined;
  readonly timeline: Timeline;
  /** Equal for runs with the same events. */
  readonly digest: string;
  readonly faultCount: number;
  readonly spawnCount: number;
  /** Whether `run` spawned processes, and returned before any of them did. */
  readonly hasLeftAllRunning: boolean;
  readonly busiestSteps: number;
  readonly totalMs: number;
}

/** Captured before the timers are replaced. */
const nextTurn = setImmediate;

export class ScenarioRun {
  readonly #settings: Settings;
  readonly #options: RunOptions;
  readonly #cluster: SimCluster;
  readonly #injector: FaultInjector;
  readonly #scripted: ScriptedFaults;
  readonly #timeline: Timeline;
  readonly #livelocks: LivelockDetector;
  readonly #processes: Processes;
  readonly #promises = new SharedPromises();
  /** Work that never completes if it is asynchronous. */
  readonly #suspects: EscapeError[] = [];
  readonly #hasShortLog: boolean;
  #isStuck = false;
  #hasLeftAllRunning = false;
  #stage = 'setup';
  #observed: Omit<Baseline, 'hasWatchers'> = { runMs: 0, eventTotals: new Map() };

  constructor(settings: Settings, options: RunOptions) {
    const { seed, plan, limit = livelockLimit, survives } = options;
    // The watchers of an embedded replica miss events only if it catches up from a snapshot.
    this.#hasShortLog = settings.embedded && plan.some(({ type }) => type.name === 'missed-history');
    const config = this.#hasShortLog ? { snapshotCount: 2, snapshotCatchUpEntries: 1, keptLogBytes: 0 } : {};
    const cluster = new SimCluster({ seed, size: settings.members, config, variesDisks: settings.embedded });
    this.#settings = settings;
    this.#options = options;
    this.#cluster = cluster;
    this.#injector = new FaultInjector(cluster);
    this.#scripted = new ScriptedFaults(cluster, this.#injector);
    this.#timeline = new Timeline(cluster);
    this.#livelocks = new LivelockDetector(cluster.scheduler, seed, limit);
    this.#processes = new Processes({
      cluster,
      embedded: settings.embedded ? new EmbeddedMembers(cluster, this.#injector) : undefined,
      authors: this.#timeline.authors,
      livelocks: this.#livelocks,
      timersSurvive: survives === 'timers',
    });
    appsOf(cluster).faultMsMax = settings.longestFaultMs;
    this.#replaceGlobals();
  }

  async execute(): Promise<RunResult> {
    let failure: RunResult['failure'];
    const stopCatching = catchUncaught(this.#cluster.scheduler, (error) => (failure ??= { error }));
    try {
      await this.#simulate();
    } catch (error) {
      failure = { error: error instanceof EventLivelock ? new LivelockError(this.#processes.lastName) : error };
    }
    if (failure?.error instanceof EscapeError || (this.#isStuck && this.#suspects.length > 0))
      containEscapes(this.#processes);
    await stopCatching();
    const { awaitedName, interruptedName, outlivedName, resumedName, unpausedName } = this.#promises;
    return {
      ...(failure && { failure }),
      isStuckAfterLoss: this.#isStuck && this.#processes.hasLostProcess,
      shared: { awaitedName, interruptedName, outlivedName, resumedName, unpausedName },
      skippedFault: this.#scripted.firstSkipped,
      timeline: this.#timeline,
      digest: this.#cluster.trace.digest,
      faultCount: [...this.#injector.counts.values()].reduce((sum, count) => sum + count, 0),
      spawnCount: this.#processes.spawnCount,
      hasLeftAllRunning: this.#hasLeftAllRunning,
      busiestSteps: this.#livelocks.busiestSteps,
      hasWatchers: this.#processes.hasWatchers,
      ...this.#observed,
      totalMs: this.#cluster.scheduler.nowMs,
    };
  }

  #replaceGlobals(): void {
    const { scheduler } = this.#cluster;
    const { system } = appsOf(this.#cluster);
    const hostname = (): string => currentProcess.getStore()?.name ?? 'member';
    scheduler.globals = virtualizeGlobals;
    scheduler.whileRunning(() => replaceSystem({ ...system, hostname }));
    scheduler.whileRunning(() => detectEscapes(scheduler, this.#processes, this.#suspects));
    scheduler.whileRunning(() => this.#livelocks.start(this.#processes));
    scheduler.whileRunning(() => this.#promises.track());
    scheduler.whileRunning(() => this.#promises.trackPauses(scheduler));
    if (this.#options.survives === undefined) scheduler.whileRunning(() => this.#promises.guard());
    if (this.#options.survives === 'timers') scheduler.whileRunning(() => this.#promises.trackSettlements());
  }

  async #simulate(): Promise<void> {
    const { scheduler } = this.#cluster;
    scheduler.after(0, () => this.#cluster.start());
    const test = this.#processes.startTest((context) => this.#runStages(context));
    const { timeLimitMs, longestFaultMs } = this.#settings;
    const pauses = this.#options.plan.filter(({ type }) => typeNamesByKind['process-pause'].includes(type.name));
    await scheduler.run(timeLimitMs + pauses.length * longestFaultMs, () => test.isDone);
    if (test.isDone) return;
    this.#isStuck = true;
    throw this.#stuckError();
  }

  #stuckError(): Error {
    const running = this.#processes.runningNames;
    const sentences = [
      `${this.#stage} did not finish within ${this.#settings.timeLimitMs} ms of virtual time` +
        `${running.length > 0 ? `; still running: ${running.join(', ')}` : ''}.`,
      'It is stuck, needs a higher timeLimitMs, or awaits real I/O, which never completes in a simulation.',
      ...this.#suspects.map(({ summary }) => `Note that ${summary}, which is real I/O if it is asynchronous.`),
    ];
    if (this.#processes.hasLostProcess) {
      sentences.push('A fake that runs in its caller stops when that caller crashes or exits; use service() for it.');
    }
    const cause = this.#suspects.at(-1);
    return new Error(sentences.join(' '), cause && { cause });
  }

  async #runStages(own: ProcessContext): Promise<void> {
    const cluster = this.#cluster;
    const { setup, run, check } = this.#settings;
    const context: RunContext<boolean> = {
      ...own,
      seed: this.#options.seed,
      spawn: (name, main) => this.#processes.spawn(name, main),
      service: (name, methods) => this.#processes.service(name, methods),
      faults: this.#scripted.faults,
    };
    await this.#recovered();
    await setup(context);
    this.#scripted.endStage('setup');
    this.#stage = 'run';
    const startMs = cluster.scheduler.nowMs;
    const baseline = this.#options.seed === 0 ? new ClientTriggers(cluster) : undefined;
    this.#injector.schedule(this.#options.plan);
    const result = await run(context);
    baseline?.stop();
    this.#observed = { runMs: cluster.scheduler.nowMs - startMs, eventTotals: baseline?.totals ?? new Map() };
    const { spawnCount, runningNames } = this.#processes;
    this.#hasLeftAllRunning = spawnCount > 0 && runningNames.length === spawnCount;
    this.#scripted.endStage('run');
    this.#stage = 'check';
    await this.#endFaults();
    await this.#recovered();
    // The test's own connections may lead to members that have died since.
    for (const endpoint of own.db.endpoints)
      await own.db.maintenance.status(endpoint, { timeoutMs: Number.POSITIVE_INFINITY });
    await check(context, result);
    this.#scripted.endStage('check');
  }

  async #endFaults(): Promise<void> {
    const { scheduler, trace } = this.#cluster;
    const apps = appsOf(this.#cluster);
    if (this.#hasShortLog) await outsideProcesses(() => this.#compactBehindReplicas());
    outsideProcesses(() => this.#injector.heal());
    trace.add('run has returned, and all faults end');
    // A compaction that has just been requested must precede the return of the watchers.
    if (this.#processes.hasWatchers && this.#options.plan.length > 0) await scheduler.sleep(compactionLeadMs);
    apps.heal();
    for (const app of apps.all) app.shortenPause(this.#scripted.resumesMsOf(app));
  }

  /** Compacts before the partitions of replicas are healed. The exit of a process can delay that by an election. */
  async #compactBehindReplicas(): Promise<void> {
    const { scheduler, config, trace } = this.#cluster;
    const untilMs = scheduler.nowMs + 5 * config.electionMs;
    let hasResponse = false;
    this.#injector.stop();
    trace.add('run has returned, and no further faults start');
    while (!hasResponse && scheduler.nowMs < untilMs) {
      void compactHistory(this.#cluster)?.then(() => (hasResponse = true));
      await scheduler.sleep(compactionLeadMs);
    }
  }

  #recovered(): Promise<void> {
    const { members } = this.#cluster;
    const isReady = (): boolean =>
      members.every(({ isPublished }) => isPublished) && this.#cluster.leaderOf(members) !== undefined;
    return this.#cluster.waitFor(() => (isReady() ? undefined : 'the cluster'), Number.POSITIVE_INFINITY);
  }
}

/**
 * Takes the uncaught errors of a run away from Node.js and the test runner. Passes exceptions only to
 * `scheduler` and rejections to `onRejection`, until the returned function has resolved.
 */
function catchUncaught(scheduler: Scheduler, onRejection: (error: unknown) => void): () => Promise<void> {
  const restores = [
    replaceListeners('unhandledRejection', (error) => {
      if (!(error instanceof SimulatedCrash)) onRejection(error);
    }),
    replaceListeners('uncaughtException', (error) => {
      if (!(error instanceof SimulatedCrash)) scheduler.fail(error);
      // The remaining ticks, including the scheduler's, need another turn of the event loop.
      outsideProcesses(() => void nextTurn());
    }),
  ];
  return async () => {
    // Node.js reports unhandled rejections only after the run, which blocks the event loop.
    await nextTurn();
    for (const restore of restores) restore();
  };
}

function replaceListeners(event: string, replacement: (error: unknown) => void): () => void {
  const emitter: EventEmitter = nodeProcess;
  const listeners = emitter.rawListeners(event) as (() => void)[];
  emitter.removeAllListeners(event).on(event, replacement);
  return () => {
    emitter.off(event, replacement);
    for (const listener of listeners) emitter.on(event, listener);
  };
}
