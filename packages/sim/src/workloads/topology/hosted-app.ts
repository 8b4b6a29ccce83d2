/**
 * An application whose processes call the production `open()` on their host's data directory. A
 * supervisor restarts it after it crashes or shuts down.
 */
import { type Clock, type Logger, type Random, SimulatedCrash } from '@quorate/base';
import { Http2Channel, parseEndpoint } from '@quorate/client/internal';
import type { Member, OwnerChannel, SharedDirectory } from '@quorate/server';
import { type ClusterOptions, openOn, type Platform, type Quorate, type Storage } from 'quorate/internal';
import type { ClientPort } from '../../apps/client-port.ts';
import { type AppContext, type Direction, nodeLikeClock, SimApp } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { type Link, SimConnection } from '../../apps/sim-connection.ts';
import { type SimPlatformOptions, simPlatform, simStorage } from '../../apps/sim-platform.ts';
import { simThreads } from '../../apps/sim-thread.ts';
import type { SimProcess } from '../../cluster/process.ts';
import { chance, logUniform } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { isInjected } from '../../cluster/sim-disk.ts';
import { ProductTimers } from './product-timers.ts';
import { isQuarantineWarning } from './quarantine-warning.ts';
import type { Contender, SimDirectory } from './sim-directory.ts';
import type { Handle } from './topology.ts';

export interface EmbeddedHandle extends Handle {
  readonly app: HostedApp;
  readonly db: Quorate;
  /** When its process started. */
  readonly startedMs: number;
}

/** What the applications on one host have in common. */
export interface Host {
  readonly cluster: SimCluster;
  readonly random: Random;
  readonly directory: SimDirectory;
  readonly options: { readonly shared: boolean; readonly cluster?: ClusterOptions };
  /** The peer ports of all hosts, by URL. */
  readonly ports: Map<string, ClientPort>;
  /** Whether the host is gone for good. */
  readonly isRemoved: boolean;
  /** Returns the host names behind the name in `join`. */
  resolve(): readonly string[];
  /** Blocks the traffic between this host and the named ones, or all others. */
  partition(durationMs: number, names: readonly string[] | undefined, direction: Direction): void;
  opened(handle: EmbeddedHandle): void;
  started(member: Member, isClosing: () => boolean): void;
}

/** The share of each cluster's processes that open their member with `thread`. Default: none. */
export const threadPercents: WeakMap<SimCluster, number> = new WeakMap();

/** The real socket has no keepalive. */
const socketKeepalive = { intervalMs: 3_600_000, timeoutMs: 3_600_000 };

export class HostedApp extends SimApp {
  readonly host: Host;
  #current: { readonly process: SimProcess; readonly closing: AbortController; handle?: EmbeddedHandle } | undefined;
  /** The end of the latest pause whose duration was known. */
  #resumesMs = 0;
  #isFrozen = false;
  #usesThread = false;

  constructor(host: Host, name: string) {
    super(appsOf(host.cluster), { name, main: (context) => this.#main(context) });
    this.host = host;
  }

  /** The handle of the current process, from the end of `open()` until the start of `close()`. */
  get handle(): EmbeddedHandle | undefined {
    return this.alive && !this.isClosing && this.#current?.process.alive === true ? this.#current.handle : undefined;
  }

  get isClosing(): boolean {
    return this.#current?.process.alive === true && this.#current.closing.signal.aborted;
  }

  get holdsLock(): boolean {
    return this.#current !== undefined && this.host.directory.holder === this.#current.process;
  }

  /** Whether it runs a member in a thread now. */
  get hasThread(): boolean {
    return this.#usesThread && this.holdsLock;
  }

  /** Whether the application or the thread of its member is paused. */
  get isPaused(): boolean {
    const { cluster, directory } = this.host;
    return this.pausedUntilMs > cluster.scheduler.nowMs || (this.holdsLock && directory.isThreadPaused);
  }

  override get isTarget(): boolean {
    return !this.host.isRemoved;
  }

  override start(): void {
    if (this.host.isRemoved || this.alive) return;
    // A pause does not outlast its process.
    this.#isFrozen = false;
    this.#resumesMs = Math.min(this.pausedUntilMs, this.host.cluster.scheduler.nowMs);
    this.pausedUntilMs = this.#resumesMs;
    super.start();
  }

  /** Closes the handle or aborts `open()`, and then exits, like an application on SIGTERM. */
  close(): void {
    const current = this.#current;
    current?.process.guard(() => current.closing.abort())();
  }

  override pause(durationMs: number): void {
    super.pause(durationMs);
    this.#resumesMs = Math.max(this.#resumesMs, this.host.cluster.scheduler.nowMs + durationMs);
  }

  /** Partitions the whole host. The socket of a shared directory is not affected. */
  override cut(durationMs: number, members?: readonly string[], direction: Direction = 'both'): void {
    this.host.partition(durationMs, members, direction);
  }

  async #main({ clock: ownClock, process: simProcess, id }: AppContext): Promise<void> {
    const { cluster, random, directory, options } = this.host;
    const { scheduler, trace } = cluster;
    const startedMs = scheduler.nowMs;
    const closing = new AbortController();
    const { signal } = closing;
    const timers = new ProductTimers(ownClock);
    const current = { process: simProcess, closing };
    this.#current = current;
    const thread = threadPercents.has(cluster) && chance(random, threadPercents.get(cluster)!);
    this.#usesThread = thread;
    simProcess.onDeath(() => scheduler.after(logUniform(random, 10, 1_000), () => this.start()));
    const onFatal = (error: unknown): void => this.#fail(simProcess, error);
    const platform = this.#platform(simProcess, timers.clock, signal);
    const given = { ...options, name: directory.sim.name, dataDir: 'data', logger: this.#logger(), signal, onFatal };
    try {
      const db = await openOn(platform, { ...given, thread });
      // A plain embedded member has the clock of its host.
      const clock = db.clock === timers.clock ? ownClock : db.clock;
      // A fatal error rejects the calls in flight, whose callers still run in the same turn.
      const isClosing = (): boolean => signal.aborted || !simProcess.alive;
      const handle = { app: this, process: simProcess, id, db, clock, timers, startedMs, isClosing };
      if (!signal.aborted && simProcess.alive) {
        Object.assign(current, { handle });
        trace.add(`${id} has opened`);
        this.host.opened(handle);
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
      }
      await db.close();
      trace.add(`${id} has closed`);
    } catch (error) {
      if (error !== signal.reason) onFatal(error);
    }
    // Whatever the closed handle still does, or fails to do, stays visible for a while.
    await simProcess.later(logUniform(random, 1, 500), () => {
      if (this.holdsLock) onFatal(new Error('its handle is closed, but it still locks the data directory'));
      this.crash();
    });
    await new Promise(() => {});
  }

  /** Exits the process. Unless a fault explains the error, the run fails. */
  #fail(simProcess: SimProcess, error: unknown): void {
    if (!simProcess.alive || error instanceof SimulatedCrash) return;
    const { scheduler, trace } = this.host.cluster;
    if (!isInjected(error)) scheduler.fail(new Error(`${this.name} failed: ${String(error)}`, { cause: error }));
    trace.add(`${this.name} exits: ${String(error)}`);
    this.crash();
  }

  /** Describes the part of the process that runs the member, which is all of it without `thread`. */
  #platformOptions(simProcess: SimProcess, clock: Clock, closing: AbortSignal): SimPlatformOptions {
    const { host } = this;
    const { cluster, random, directory, ports } = host;
    return {
      cluster,
      sim: directory.sim,
      process: simProcess,
      clock,
      random,
      host: () => directory.host,
      ports,
      resolve: () => host.resolve(),
      linkTo: (hostname) => this.link(hostname, simProcess, clock),
      onMember: (member) => host.started(member, () => closing.aborted || !simProcess.alive),
    };
  }

  #platform(simProcess: SimProcess, clock: Clock, closing: AbortSignal): Platform {
    const { cluster, random, directory } = this.host;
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
      if (isRunning) this.#fail(simProcess, new Error('it released the data directory before its member stopped'));
      return systemCall(() => directory.release());
    };
    return {
      ...simPlatform(options),
      openStorage: async () => {
        while (!(await systemCall(() => directory.tryLock(contender)))) await simProcess.later(100, () => {});
        return { ...simStorage(options), release, abandon: release };
      },
      shareStorage: (_options, _logs, start) =>
        Promise.resolve<SharedDirectory>({
          dial: () => systemCall(() => this.#dial(simProcess, clock)),
          tryLock: () =>
            systemCall(() => {
              // Contenders that see each other can all withdraw.
              if (chance(random, 10) || !directory.tryLock(contender)) return undefined;
              return { start: start(this.#sharedStorage(options)), release };
            }),
          checkOwner: () => Promise.resolve(),
          close: () => {},
        }),
      prepareThread: () =>
        simThreads({
          scheduler: cluster.scheduler,
          random,
          application: simProcess,
          thread: () => this.#thread(closing),
        }),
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
    const { process: simProcess, clock, random } = options;
    const listen: Storage['listen'] = (methods) =>
      simProcess.later(logUniform(random, 1, 30), () => this.host.directory.listen(simProcess, clock, methods));
    return { ...simStorage(options), listen };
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
    return new Http2Channel(parseEndpoint('unix:socket'), {
      clock,
      keepalive: socketKeepalive,
      connect: (events) => new SimConnection(link, events),
      explain: (reason) => reason,
    });
  }

  #setFrozen(simProcess: SimProcess, isFrozen: boolean): void {
    if (isFrozen === this.#isFrozen) return;
    this.#isFrozen = isFrozen;
    simProcess.setPaused(isFrozen);
    const { nowMs } = this.host.cluster.scheduler;
    this.pausedUntilMs = isFrozen ? Number.POSITIVE_INFINITY : Math.max(nowMs, this.#resumesMs);
  }

  #logger(): Omit<Logger, 'with'> {
    const { trace, scheduler } = this.host.cluster;
    const warn: Logger['warn'] = (message, { reason } = {}) => {
      trace.add(`${this.name} warns: ${message}${reason === undefined ? '' : `: ${reason}`}`);
      if (isQuarantineWarning(message)) scheduler.fail(new Error(`${this.name} quarantines intact data: ${reason}`));
    };
    return { debug: () => {}, info: () => {}, warn, error: warn };
  }
}
