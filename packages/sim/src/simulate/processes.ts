/** The user's processes in one run: the test's own, the spawned ones, and services. */

import { AsyncResource } from 'node:async_hooks';
import { inspect } from 'node:util';
import type { Clock } from '@quorate/base';
import { escapeControls } from '@quorate/base';
import { type Caller, callerAccess, isRead } from '@quorate/client/internal';
import { type AnyMethod, services } from '@quorate/proto';
import { type AppOptions, nodeLikeClock, type SimApp } from '../apps/sim-app.ts';
import { appsOf } from '../apps/sim-apps.ts';
import { SimProcess } from '../cluster/process.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { type EmbeddedMembers, MemberApp } from './embedded-members.ts';
import type { LivelockDetector } from './livelocks.ts';
import type { ProcessContext, Service } from './options.ts';
import { type CurrentProcess, currentProcess, keepContext, outsideProcesses } from './process-context.ts';
import { ServiceNetwork } from './services.ts';
import { watchers } from './targeted-faults.ts';
import type { WriteAuthors, WriteCall } from './write-authors.ts';

/** Interval at which the surviving timer of a paused process checks whether the pause has ended. */
const pausePollMs = 100;

export interface ProcessesOptions {
  readonly cluster: SimCluster;
  /** The members for spawned processes to embed, if they do not use clients. */
  readonly embedded: EmbeddedMembers | undefined;
  readonly authors: WriteAuthors;
  readonly livelocks: LivelockDetector;
  /** Keeps the global timers of a dead process running, for a fake that depends on them. */
  readonly timersSurvive: boolean;
}

type Main = (context: ProcessContext<boolean>) => Promise<void>;

export class Processes {
  /** The name of the process that ran last. */
  lastName = 'test';
  /** Whether any spawned process has crashed or exited. */
  hasLostProcess = false;
  /** Whether any spawned process has opened a watch. */
  hasWatchers = false;
  readonly #options: ProcessesOptions;
  readonly #network: ServiceNetwork;
  readonly #spawned: SimApp[] = [];

  constructor(options: ProcessesOptions) {
    this.#options = options;
    this.#network = new ServiceNetwork(options.cluster);
  }

  get spawnCount(): number {
    return this.#spawned.length;
  }

  /** The names of the spawned processes whose `main` has not returned. */
  get runningNames(): string[] {
    return this.#spawned.filter((app) => !app.isDone).map(({ name }) => name);
  }

  startTest(main: (context: ProcessContext) => Promise<void>): SimApp {
    return this.#start('test', true, main as Main);
  }

  spawn<Result>(name: string, main: (context: ProcessContext<boolean>) => Result | Promise<Result>): Promise<Result> {
    if (typeof name !== 'string' || name === '' || typeof main !== 'function') {
      throw new TypeError("spawn takes a name and a function, as in spawn('worker', async ({ db }) => {})");
    }
    if (name === 'test' || this.runningNames.includes(name)) {
      throw new TypeError(`a process named ${inspect(name)} is already running`);
    }
    let resolve: (result: Result) => void;
    const app = this.#start(name, false, async (context) => {
      const current = currentProcess.getStore()!;
      current.process.onDeath(() => (this.hasLostProcess = true));
      const result = await main(context);
      if (!current.process.alive) return;
      current.hasExited = true;
      this.#options.cluster.scheduler.after(0, () => {
        current.process.kill();
        resolve(result);
      });
    });
    app.onReset = () => this.#network.reset(app);
    this.#spawned.push(app);
    return new Promise((settle) => (resolve = settle));
  }

  service<Methods extends object>(name: string, methods: Methods): Service<Methods> {
    if (typeof name !== 'string' || name === '' || typeof methods !== 'object' || methods === null) {
      throw new TypeError("service takes a name and an object, as in service('mail', { send(to) {} })");
    }
    const { scheduler } = this.#options.cluster;
    const host: SimProcess = new SimProcess(scheduler, undefined, (run) => this.#enter(current, run));
    const clock = nodeLikeClock(scheduler, { guard: (run) => host.guard(keepContext(run)) });
    const current = this.#describe(name, host, clock, undefined);
    return this.#network.connect(name, methods, host);
  }

  #start(name: string, isReliable: boolean, main: Main): SimApp {
    const { cluster, embedded } = this.#options;
    const { trace } = cluster;
    let current: CurrentProcess | undefined;
    const options: AppOptions = {
      name,
      isReliable,
      log: (text) => trace.add(text),
      bind: keepContext,
      enter: (run, simProcess, clock) => {
        if (current?.process !== simProcess)
          current = this.#describe(name, simProcess, clock, isReliable ? undefined : app);
        this.#enter(current, run);
      },
      main: async (context) => {
        const own = current!;
        if (!context.id.endsWith('#1')) trace.add(`${name} restarts`);
        const db = await (app instanceof MemberApp ? app.openMember(context) : context.db);
        // The member can crash at a crash point in the turn in which it opens.
        if (!own.process.alive) return;
        this.#observe('unary' in db ? db : callerAccess.callerOf(db), own);
        await main({ db, log: (text) => trace.add(`${name}: ${escapeControls(String(text))}`) });
      },
    };
    const app: SimApp = outsideProcesses(() => ((isReliable ? undefined : embedded) ?? appsOf(cluster)).add(options));
    return app;
  }

  #describe(name: string, simProcess: SimProcess, ownClock: Clock, app: SimApp | undefined): CurrentProcess {
    const { livelocks, timersSurvive } = this.#options;
    const clock = timersSurvive && app !== undefined ? this.#survivingClock(app, () => current) : ownClock;
    const current: CurrentProcess = {
      name,
      clock: livelocks.watch(name, clock),
      process: simProcess,
      app,
      owner: this,
      hasExited: false,
    };
    return current;
  }

  /** Returns a clock whose timers wait during a pause, but also fire after a crash or an exit. */
  #survivingClock(app: SimApp, current: () => CurrentProcess): Clock {
    const { scheduler } = this.#options.cluster;
    const guard = (run: () => void): (() => void) => {
      const guarded = (): void => {
        const waitMs = app.pausedUntilMs - scheduler.nowMs;
        if (waitMs > 0) scheduler.after(Math.min(waitMs, pausePollMs), guarded);
        else this.#enter(current(), run);
      };
      return guarded;
    };
    return nodeLikeClock(scheduler, { guard: (run) => guard(keepContext(run)) }, app.hostClock);
  }

  #enter(current: CurrentProcess, run: () => void): void {
    this.lastName = current.name;
    // In the scheduler's own async scope, an `enterWith` would affect all other processes.
    new AsyncResource('QuorateProcessEntry').runInAsyncScope(currentProcess.run, currentProcess, current, run);
  }

  /**
   * Records the writes and watches of a handle, including those of recipes and namespaces. A call
   * settles only while its process runs.
   */
  #observe(caller: Caller, current: CurrentProcess): void {
    const { name, process: simProcess, app } = current;
    const { cluster, authors, embedded } = this.#options;
    const send = caller.unary.bind(caller);
    const unary = app instanceof MemberApp ? pausableBeforeWrites(send, current, cluster) : send;
    const bidiStream = caller.bidiStream.bind(caller);
    caller.unary = (method, request, options) =>
      new Promise((resolve, reject) => {
        if (!simProcess.alive) return;
        const call: WriteCall = { name, method: method as AnyMethod, request: method.request.create(request) };
        const isWrite = !isRead(call.method, call.request);
        if (isWrite) authors.add(call);
        unary(method, request, options).then(
          (response) => {
            call.response = response as NonNullable<WriteCall['response']>;
            const settle = simProcess.guard(() => resolve(response));
            if (isWrite || app === undefined) return settle();
            const text = `a ${method.path.split('/').at(-1)} response of ${name}`;
            const { listener } = cluster.scheduler.processEvents;
            const hasTriggered = listener?.({ source: 'read', kind: text, text, process: simProcess });
            // A fault that this triggers comes first.
            if (embedded === undefined) return void cluster.scheduler.after(0, settle);
            // An embedded member guarantees the order of its responses, so the later ones must wait too.
            if (hasTriggered === true) simProcess.pause(0.001);
            settle();
          },
          (error: unknown) => simProcess.guard(() => reject(error))(),
        );
      });
    caller.bidiStream = (method, options) => {
      if (method.path === services.watch.methods.watch.path && app !== undefined) {
        watchers.add(simProcess);
        this.hasWatchers = true;
      }
      return bidiStream(method, options);
    };
  }
}

/** Lets a fault pause a process just before a write reaches its embedded member. Later calls keep their order. */
function pausableBeforeWrites(send: Caller['unary'], current: CurrentProcess, cluster: SimCluster): Caller['unary'] {
  const { name, process: simProcess } = current;
  const held: (() => void)[] = [];
  const release = simProcess.guard(() => {
    for (const resume of held.splice(0)) resume();
  });
  return (method, request, options) => {
    if (held.length === 0) {
      const text = `a ${method.path.split('/').at(-1)} call of ${name}`;
      const event = { source: 'proposal', kind: text, text, process: simProcess } as const;
      const isWrite = !isRead(method as AnyMethod, method.request.create(request));
      if (!isWrite || cluster.scheduler.processEvents.listener?.(event) !== true) return send(method, request, options);
      simProcess.pause(0.001);
      release();
    }
    return new Promise((resolve) => {
      // The caller may reuse its buffers as soon as the call returns.
      const copy = method.request.decode(method.request.encode(method.request.create(request)));
      held.push(keepContext(() => resolve(send(method, copy, options))));
    });
  };
}
