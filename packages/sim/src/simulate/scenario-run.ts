/** Runs the user's functions once, on a new cluster with a given seed and fault plan. */
import nodeProcess from 'node:process';
import { setImmediate } from 'node:timers/promises';
import { inspect } from 'node:util';
import { SimulatedCrash } from '@quorate/base';
import { replaceSystem } from '@quorate/client/internal';
import type { Change } from '@quorate/mvcc';
import { KeyValue } from '@quorate/proto';
import type { SimApp } from '../apps/sim-app.ts';
import { appsOf, type SimApps } from '../apps/sim-apps.ts';
import { SimCluster } from '../cluster/sim-cluster.ts';
import type { Trace } from '../cluster/trace.ts';
import { FaultInjector, type PlannedFault } from '../faults/injector.ts';
import { detectEscapes } from './escapes.ts';
import type { ProcessContext, RunContext, Settings } from './options.ts';
import { type CurrentProcess, currentProcess } from './process-context.ts';
import { virtualizeGlobals } from './virtual-globals.ts';

export interface RunResult {
  /** Present if the run failed. Anything can be thrown, even undefined. */
  readonly failure?: { readonly error: unknown };
  readonly trace: Trace;
  readonly faultCount: number;
  /** Virtual duration of the user's `run` function, and of everything. */
  readonly runMs: number;
  readonly totalMs: number;
}

/** Captured before the timers are replaced. */
const nextTurn = setImmediate;
const shownLengthMax = 60;

export class ScenarioRun {
  readonly #settings: Settings;
  readonly #seed: number;
  readonly #cluster: SimCluster;
  readonly #apps: SimApps;
  readonly #injector: FaultInjector;
  #stage = 'setup';
  #runMs = 0;

  constructor(settings: Settings, seed: number) {
    this.#settings = settings;
    this.#seed = seed;
    this.#cluster = new SimCluster({ seed, size: settings.members, config: {} });
    this.#injector = new FaultInjector(this.#cluster);
    this.#apps = appsOf(this.#cluster);
    this.#apps.faultMsMax = settings.longestFaultMs;
    const { scheduler, truth, trace } = this.#cluster;
    scheduler.globals = virtualizeGlobals;
    const isOwn = ({ owner }: CurrentProcess): boolean => owner === this;
    scheduler.whileRunning(() => detectEscapes(isOwn, (error) => scheduler.fail(error)));
    const hostname = (): string => currentProcess.getStore()?.name ?? 'member';
    scheduler.whileRunning(() => replaceSystem({ ...this.#apps.system, hostname }));
    truth.onRecorded((changes) => trace.add(describeRevision(changes)));
  }

  async execute(plan: readonly PlannedFault[]): Promise<RunResult> {
    const { scheduler, trace } = this.#cluster;
    let failure: RunResult['failure'];
    // Node.js reports unhandled rejections only after the run, which blocks the event loop.
    const listeners = nodeProcess.listeners('unhandledRejection');
    const onRejection = (error: unknown): void => {
      if (!(error instanceof SimulatedCrash)) failure ??= { error };
    };
    const stopListening = (): void => {
      nodeProcess.off('unhandledRejection', onRejection);
      for (const listener of listeners) nodeProcess.on('unhandledRejection', listener);
    };
    nodeProcess.removeAllListeners('unhandledRejection').on('unhandledRejection', onRejection);
    try {
      await this.#simulate(plan);
    } catch (error) {
      failure = { error };
    }
    await nextTurn();
    stopListening();
    const faultCount = [...this.#injector.counts.values()].reduce((sum, count) => sum + count, 0);
    return { ...(failure && { failure }), trace, faultCount, runMs: this.#runMs, totalMs: scheduler.nowMs };
  }

  async #simulate(plan: readonly PlannedFault[]): Promise<void> {
    const { scheduler } = this.#cluster;
    const { timeLimitMs } = this.#settings;
    scheduler.after(0, () => this.#cluster.start());
    const test = this.#start('test', true, (context) => this.#runStages(context, plan));
    await scheduler.run(timeLimitMs, () => test.isDone);
    if (test.isDone) return;
    const running = this.#apps.all.filter((app) => app !== test && !app.isDone).map(({ name }) => name);
    throw new Error(
      `${this.#stage} did not finish within ${timeLimitMs} ms of virtual time` +
        `${running.length > 0 ? `; still running: ${running.join(', ')}` : ''}. It is stuck, needs a higher ` +
        'timeLimitMs, or awaits real I/O, which never completes in a simulation.',
    );
  }

  async #runStages(own: ProcessContext, plan: readonly PlannedFault[]): Promise<void> {
    const cluster = this.#cluster;
    const { setup, run, check } = this.#settings;
    const context: RunContext = { ...own, seed: this.#seed, spawn: (name, main) => this.#spawn(name, main) };
    await this.#recovered();
    await setup(context);
    this.#stage = 'run';
    const startedMs = cluster.scheduler.nowMs;
    this.#injector.schedule(plan);
    const result = await run(context);
    this.#runMs = cluster.scheduler.nowMs - startedMs;
    this.#stage = 'check';
    cluster.trace.add('run has returned, and all faults end');
    // Members that restart now must not inherit the context of this process.
    currentProcess.run(undefined, () => this.#injector.heal());
    this.#apps.heal();
    await this.#recovered();
    // The test's own connections may lead to members that have died since.
    for (const endpoint of own.db.endpoints)
      await own.db.maintenance.status(endpoint, { timeoutMs: Number.POSITIVE_INFINITY });
    await check(context, result);
  }

  #recovered(): Promise<void> {
    const { members } = this.#cluster;
    const isReady = (): boolean =>
      members.every(({ isPublished }) => isPublished) && this.#cluster.leaderOf(members) !== undefined;
    return this.#cluster.waitFor(() => (isReady() ? undefined : 'the cluster'), Number.POSITIVE_INFINITY);
  }

  #spawn<Result>(name: string, main: (context: ProcessContext) => Result | Promise<Result>): Promise<Result> {
    if (typeof name !== 'string' || name === '' || typeof main !== 'function') {
      throw new TypeError("spawn takes a name and a function, as in spawn('worker', async ({ db }) => {})");
    }
    if (this.#apps.all.some((app) => app.name === name && !app.isDone)) {
      throw new TypeError(`a process named ${inspect(name)} is already running`);
    }
    return new Promise((resolve) => {
      const app = this.#start(name, false, async (context) => {
        const result = await main(context);
        this.#cluster.scheduler.after(0, () => {
          app.crash();
          resolve(result);
        });
      });
    });
  }

  #start(name: string, isReliable: boolean, main: (context: ProcessContext) => Promise<void>): SimApp {
    const { trace } = this.#cluster;
    const log = (text: string): void => trace.add(`${name}: ${String(text).replace(/\p{Cc}/gu, escapeControl)}`);
    return this.#apps.add({
      name,
      isReliable,
      enter: (clock, run) => currentProcess.run({ name, clock, owner: this }, run),
      main: async ({ db, id }) => {
        if (!id.endsWith('#1')) trace.add(`${name} restarts`);
        await main({ db, log });
      },
    });
  }
}

function describeRevision(changes: readonly Change[]): string {
  const shown = changes.slice(0, 3).map(({ type, record }) => {
    const { key, value } = KeyValue.decode(record);
    return type === 'put' ? `put ${quote(key)} = ${quote(value)}` : `delete ${quote(key)}`;
  });
  if (changes.length > shown.length) shown.push(`and ${changes.length - shown.length} more`);
  return `revision ${changes[0]?.modRevision}: ${shown.join(', ')}`;
}

function quote(bytes: Buffer): string {
  const text = bytes.toString('utf8', 0, shownLengthMax).replace(/\p{Cc}/gu, escapeControl);
  return `'${text}${bytes.length > shownLengthMax ? '…' : ''}'`;
}

function escapeControl(character: string): string {
  return `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`;
}
