/**
 * An application whose processes call the production `open()` on their host's data directory. Its
 * member crashes with it. Subclasses provide the program, and restart it.
 */
import { type Clock, type Logger, SimulatedCrash } from '@quorate/base';
import { parseEndpoint } from '@quorate/client/internal';
import {
  type Batch,
  type DurableOptions,
  hostReplica,
  type OwnerChannel,
  openOn,
  type Platform,
  type Quorate,
  type StartThread,
  type Storage,
} from '@quorate/quorate/internal';
import type { SimProcess } from '../cluster/process.ts';
import { chance, logUniform } from '../cluster/random.ts';
import { Pipe } from './pipe.ts';
import { type AppOptions, nodeLikeClock, SimApp } from './sim-app.ts';
import { appsOf } from './sim-apps.ts';
import { type Link, simChannel } from './sim-connection.ts';
import type { Contender } from './sim-directory.ts';
import { type Host, type SimPlatformOptions, simPlatform, simStorage } from './sim-platform.ts';

export type EmbeddedOptions = Omit<DurableOptions, 'dataDir'>;

/** The real socket has no keepalive. */
const socketKeepalive = { intervalMs: 3_600_000, timeoutMs: 3_600_000 };

export class EmbeddedApp<OwnHost extends Host = Host> extends SimApp {
  /** Whether it has warned that it can only follow the running leader with an empty directory. */
  hasFoundForeignLeader = false;
  readonly host: OwnHost;
  #current: { readonly closing: AbortController; db?: Quorate } = { closing: new AbortController() };
  /** The end of the latest pause whose duration was known. */
  #resumesMs = 0;
  #isFrozen = false;
  #usesThread = false;

  constructor(host: OwnHost, options: AppOptions) {
    super(appsOf(host.cluster), options);
    this.host = host;
  }

  /** The handle of the current process, from the end of `open()` until the start of `close()`. */
  get db(): Quorate | undefined {
    return this.alive && !this.isClosing ? this.#current.db : undefined;
  }

  get isClosing(): boolean {
    return this.alive && this.#current.closing.signal.aborted;
  }

  get holdsLock(): boolean {
    return this.alive && this.host.directory.holder === this.process;
  }

  get hasThread(): boolean {
    return this.#usesThread && this.holdsLock;
  }

  /** Whether the application or the thread of its member is paused. */
  get isPaused(): boolean {
    const { cluster, directory } = this.host;
    return this.pausedUntilMs > cluster.scheduler.nowMs || (this.holdsLock && directory.isThreadPaused);
  }

  override start(): void {
    if (this.alive) return;
    this.#current = { closing: new AbortController() };
    // A pause does not outlast its process.
    this.#isFrozen = false;
    this.#resumesMs = Math.min(this.pausedUntilMs, this.host.cluster.scheduler.nowMs);
    this.pausedUntilMs = this.#resumesMs;
    super.start();
  }

  /** Closes the handle or aborts `open()`, and then exits, like an application on SIGTERM. */
  close(): void {
    const { closing } = this.#current;
    this.process?.guard(() => closing.abort())();
  }

  override pause(durationMs: number): void {
    super.pause(durationMs);
    this.#resumesMs = Math.max(this.#resumesMs, this.host.cluster.scheduler.nowMs + durationMs);
  }

  /** Opens the data directory in the current process, which exits after a fatal error. */
  async open(options: EmbeddedOptions, clock: Clock): Promise<Quorate> {
    const [simProcess, current] = [this.process!, this.#current];
    const { signal } = current.closing;
    const onFatal = (error: unknown): void => this.fail(simProcess, error);
    this.#usesThread = options.thread === true;
    const platform = this.#platform(simProcess, clock, signal);
    const own = { dataDir: 'data', logger: this.#logger(), signal, onFatal };
    // A meter cannot be passed to a thread.
    const meter = !this.#usesThread && { meter: this.host.cluster.output.meterOf(simProcess) };
    current.db = await openOn(platform, { ...options, ...own, ...meter });
    return current.db;
  }

  /** Keeps the data directory open until {@link close}, and then exits. Never resolves. */
  protected async serve(options: EmbeddedOptions, clock: Clock, onOpened: (db: Quorate) => void): Promise<void> {
    const { cluster, random } = this.host;
    const simProcess = this.process!;
    const { signal } = this.#current.closing;
    try {
      const db = await this.open(options, clock);
      if (!signal.aborted && simProcess.alive) {
        onOpened(db);
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
      }
      await db.close();
      cluster.trace.add(`${this.name} has closed`);
    } catch (error) {
      if (error !== signal.reason) this.fail(simProcess, error);
    }
    // Whatever the closed handle still does, or fails to do, stays visible for a while.
    await simProcess.later(logUniform(random, 1, 500), () => {
      if (this.holdsLock)
        this.fail(simProcess, new Error('its handle is closed, but it still locks the data directory'));
      this.crash();
    });
    await new Promise(() => {});
  }

  /** Exits the process. Unless the error is expected, the run fails. */
  protected fail(simProcess: SimProcess, error: unknown, isExpected: boolean = this.mayExitOn(error)): void {
    if (!simProcess.alive || error instanceof SimulatedCrash) return;
    const { scheduler, trace } = this.host.cluster;
    if (!isExpected) scheduler.fail(new Error(`${this.name} failed: ${String(error)}`, { cause: error }));
    trace.add(`${this.name} exits: ${String(error)}`);
    this.crash();
  }

  /** Whether an injected disk error explains an exit. */
  protected mayExitOn(error: unknown): boolean {
    return this.host.directory.sim.mayExitOn(error, this.#current.db !== undefined);
  }

  /** Called when a replica of a fleet stops trusting its data. Its repair would hide a durability bug. */
  protected quarantined(reason: unknown): void {
    this.host.cluster.scheduler.report(`${this.name} quarantines intact data: ${reason}`);
  }

  /** Describes the part of the process that runs the member, which is all of it without `thread`. */
  #platformOptions(simProcess: SimProcess, clock: Clock, closing: AbortSignal): SimPlatformOptions {
    const linkTo = (hostname: string): Link => this.link(hostname, simProcess, clock);
    const isClosing = (): boolean => closing.aborted || !simProcess.alive;
    return { host: this.host, process: simProcess, clock, linkTo, isClosing };
  }

  #platform(simProcess: SimProcess, clock: Clock, closing: AbortSignal): Platform {
    const { random, directory } = this.host;
    const options = this.#platformOptions(simProcess, clock, closing);
    const contender: Contender = {
      process: simProcess,
      usesThread: this.#usesThread,
      crash: () => this.crash(),
      pause: (durationMs) => this.pause(durationMs),
      setPaused: (isPaused) => this.#setFrozen(simProcess, isPaused),
      close: () => this.close(),
    };
    // Other processes, and faults, can intervene before each step.
    const systemCall = <T>(call: () => T): Promise<T> => simProcess.later(logUniform(random, 1, 30), call);
    const release = (): Promise<void> => {
      const isRunning = simProcess.alive && directory.sim.running !== undefined;
      if (isRunning) this.fail(simProcess, new Error('it released the data directory before its member stopped'));
      return systemCall(() => directory.release());
    };
    return {
      ...simPlatform(options),
      openStorage: async () => {
        while (!(await systemCall(() => directory.tryLock(contender)))) await simProcess.later(100, () => {});
        return { ...simStorage(options), release, abandon: release };
      },
      shareStorage: (_options, _logs, start) =>
        Promise.resolve({
          dial: () => systemCall(() => this.#dial(simProcess, clock)),
          tableSource: directory.tables,
          tryLock: () =>
            systemCall(() => {
              // Contenders that see each other can all withdraw.
              if (chance(random, 10) || !directory.tryLock(contender)) return undefined;
              return { start: start(this.#sharedStorage(options)), release };
            }),
          checkOwner: () => Promise.resolve(),
          close: () => {},
        }),
      prepareThread: () => simThreads(this.host, simProcess, () => this.#thread(closing)),
    };
  }

  #thread(closing: AbortSignal): { readonly process: SimProcess; readonly platform: Platform } {
    const { cluster, directory } = this.host;
    const { process: thread } = directory.host;
    const options = this.#platformOptions(thread, nodeLikeClock(cluster.scheduler, thread), closing);
    const done = (): Promise<void> => Promise.resolve();
    const storage = { ...this.#sharedStorage(options), release: done, abandon: done };
    return { process: thread, platform: { ...simPlatform(options), openStorage: () => Promise.resolve(storage) } };
  }

  #sharedStorage(options: SimPlatformOptions): Storage {
    const { process: simProcess, clock } = options;
    const { random, directory } = this.host;
    const listen: Storage['listen'] = (methods) =>
      simProcess.later(logUniform(random, 1, 30), () => directory.listen(simProcess, clock, methods));
    const shareMemory: Storage['shareMemory'] = (sizeBytes) =>
      simProcess.later(logUniform(random, 1, 30), () => directory.tables.share(sizeBytes));
    return { ...simStorage(options), listen, shareMemory };
  }

  #dial(simProcess: SimProcess, clock: Clock): OwnerChannel | undefined {
    const { cluster, random, directory } = this.host;
    if (directory.socket === undefined) return undefined;
    const route = { scheduler: cluster.scheduler, isCut: () => false, delayMs: () => random.below(20) / 10 };
    const link: Link = {
      ...this.link(directory.sim.name, simProcess, clock),
      isLocal: true,
      up: route,
      down: route,
      port: () => (directory.socket?.process.alive === true ? directory.socket : undefined),
      onReset: () => {},
    };
    return simChannel(parseEndpoint('unix:socket'), link.clock, () => link, socketKeepalive);
  }

  #setFrozen(simProcess: SimProcess, isFrozen: boolean): void {
    if (isFrozen === this.#isFrozen) return;
    this.#isFrozen = isFrozen;
    simProcess.setPaused(isFrozen);
    const { nowMs } = this.host.cluster.scheduler;
    this.pausedUntilMs = isFrozen ? Number.POSITIVE_INFINITY : Math.max(nowMs, this.#resumesMs);
  }

  #logger(): Omit<Logger, 'with'> {
    const { check } = this.host.cluster.output;
    const warn: Logger['warn'] = (message, fields) => {
      const reason = fields?.['reason'];
      check(message, fields);
      this.host.cluster.trace.add(`${this.name} warns: ${message}${reason === undefined ? '' : `: ${reason}`}`);
      this.hasFoundForeignLeader ||= /start (it|the replica) with an empty data/.test(String(reason));
      const isBadData = /^the (data|store) of this replica (must not serve|is corrupt)/.test(message);
      if (isBadData && !String(reason).includes('is a copy of')) this.quarantined(reason);
    };
    return { debug: check, info: check, warn, error: warn };
  }
}

/**
 * Runs a member's thread: the production code on both ends of a simulated message port. `thread`
 * returns the part of the application's process that runs the member, and its platform.
 */
function simThreads(
  { cluster: { scheduler }, random }: Host,
  application: SimProcess,
  thread: () => { readonly process: SimProcess; readonly platform: Platform },
): StartThread {
  const route = { scheduler, isCut: () => false, delayMs: () => random.below(10) / 50, isPort: true };
  return (_storage, startup, listener) => {
    const { process: member, platform } = thread();
    const [toMember, toApplication] = [new Pipe(route, member), new Pipe(route, application)];
    const send = (pipe: Pipe, batch: Batch, receive: (copy: Batch) => void): void => {
      if (!member.alive || !application.alive) return;
      const copy = structuredClone(batch);
      pipe.send(() => receive(copy));
    };
    let host: ReturnType<typeof hostReplica>;
    toMember.send(() => {
      host = hostReplica(platform, structuredClone(startup), {
        post: (batch) => send(toApplication, batch, (copy) => listener.receive(copy)),
        afterTurn: platform.clock.soon,
      });
    });
    return {
      post: (batch) => send(toMember, batch, (copy) => host.receive(copy)),
      unref: () => {},
      isInspected: () => false,
      terminate: () => application.later(1 + random.below(10), () => {}),
    };
  };
}
