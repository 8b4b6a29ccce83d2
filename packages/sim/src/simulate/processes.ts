/** The user's processes in one run: the test's own, the spawned ones, and services. */
import { inspect } from 'node:util';
import type { Clock } from '@quorate/base';
import type { Client } from '@quorate/client';
import { isRead } from '@quorate/client/internal';
import { type AnyMethod, services } from '@quorate/proto';
import { nodeLikeClock, type SimApp } from '../apps/sim-app.ts';
import { appsOf } from '../apps/sim-apps.ts';
import { SimProcess } from '../cluster/process.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { AimedFaults } from './aimed-faults.ts';
import type { LivelockDetector } from './livelocks.ts';
import type { ProcessContext, Service } from './options.ts';
import { type CurrentProcess, currentProcess } from './process-context.ts';
import { ServiceNetwork } from './services.ts';
import { printable } from './timeline.ts';
import type { WriteAuthors, WriteCall } from './write-authors.ts';

export interface ProcessesOptions {
  readonly cluster: SimCluster;
  readonly aimed: AimedFaults;
  readonly authors: WriteAuthors;
  readonly livelocks: LivelockDetector;
  /** Keeps the global timers of a dead process running, for a fake that depends on them. */
  readonly timersSurvive: boolean;
}

export class Processes {
  /** The name of the process that ran last. */
  lastName = 'test';
  /** Whether any spawned process has crashed or exited. */
  hasLostProcess = false;
  readonly #options: ProcessesOptions;
  readonly #network: ServiceNetwork;
  readonly #spawned: SimApp[] = [];

  constructor(options: ProcessesOptions) {
    this.#options = options;
    this.#network = new ServiceNetwork(options.cluster, (caller) => options.aimed.after('write', caller));
  }

  get spawnCount(): number {
    return this.#spawned.length;
  }

  /** The names of the spawned processes whose `main` has not returned. */
  get runningNames(): string[] {
    return this.#spawned.filter((app) => !app.isDone).map(({ name }) => name);
  }

  startTest(main: (context: ProcessContext) => Promise<void>): SimApp {
    return this.#start('test', true, main);
  }

  spawn<Result>(name: string, main: (context: ProcessContext) => Result | Promise<Result>): Promise<Result> {
    if (typeof name !== 'string' || name === '' || typeof main !== 'function') {
      throw new TypeError("spawn takes a name and a function, as in spawn('worker', async ({ db }) => {})");
    }
    if (name === 'test' || this.runningNames.includes(name)) {
      throw new TypeError(`a process named ${inspect(name)} is already running`);
    }
    return new Promise((resolve) => {
      const app = this.#start(name, false, async (context) => {
        const current = currentProcess.getStore()!;
        current.process.onDeath(() => (this.hasLostProcess = true));
        const result = await main(context);
        if (!current.process.alive) return;
        current.hasExited = true;
        this.#options.cluster.scheduler.after(0, () => {
          app.crash();
          resolve(result);
        });
      });
      app.onReset = () => this.#network.reset(app);
      this.#spawned.push(app);
    });
  }

  service<Methods extends object>(name: string, methods: Methods): Service<Methods> {
    if (typeof name !== 'string' || name === '' || typeof methods !== 'object' || methods === null) {
      throw new TypeError("service takes a name and an object, as in service('mail', { send(to) {} })");
    }
    const { scheduler } = this.#options.cluster;
    const host: SimProcess = new SimProcess(scheduler, undefined, (run) => this.#enter(current, run));
    const current = this.#describe(name, host, nodeLikeClock(scheduler, host), undefined);
    return this.#network.connect(name, methods, host);
  }

  #start(name: string, isReliable: boolean, main: (context: ProcessContext) => Promise<void>): SimApp {
    const { cluster } = this.#options;
    const { trace } = cluster;
    let current: CurrentProcess | undefined;
    const app: SimApp = appsOf(cluster).add({
      name,
      isReliable,
      log: (text) => trace.add(text),
      enter: (run, simProcess, clock) => {
        if (current?.process !== simProcess)
          current = this.#describe(name, simProcess, clock, isReliable ? undefined : app);
        this.#enter(current, run);
      },
      main: async ({ db, id }) => {
        if (!id.endsWith('#1')) trace.add(`${name} restarts`);
        this.#observe(db, current!);
        await main({ db, log: (text) => trace.add(`${name}: ${printable(String(text))}`) });
      },
    });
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
        if (app.pausedUntilMs > scheduler.nowMs) scheduler.after(app.pausedUntilMs - scheduler.nowMs, guarded);
        else this.#enter(current(), run);
      };
      return guarded;
    };
    return nodeLikeClock(scheduler, { guard }, app.hostClock);
  }

  #enter(current: CurrentProcess, run: () => void): void {
    this.lastName = current.name;
    currentProcess.run(current, run);
  }

  /** Reports the calls and watches of `db`, including those of recipes and namespaces. */
  #observe(db: Client, current: CurrentProcess): void {
    const { cluster, aimed, authors } = this.#options;
    const unary = db.unary.bind(db);
    const bidiStream = db.bidiStream.bind(db);
    db.unary = async (method, request, options) => {
      const call: WriteCall = {
        name: current.name,
        method: method as AnyMethod,
        request: method.request.create(request),
      };
      const access = isRead(call.method, call.request) ? 'read' : 'write';
      if (access === 'write') {
        authors.add(call);
        cluster.scheduler.after(0, () => aimed.after(access, current));
      }
      const response = await unary(method, request, options);
      call.response = response as NonNullable<WriteCall['response']>;
      aimed.after(access, current);
      return new Promise((resolve) => current.process.guard(() => resolve(response))());
    };
    db.bidiStream = (method, options) => {
      if (method.path === services.watch.methods.watch.path && current.app !== undefined) aimed.watchers.add(current);
      return bidiStream(method, options);
    };
  }
}
