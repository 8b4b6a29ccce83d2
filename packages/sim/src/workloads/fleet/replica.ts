/**
 * One replica of a simulated fleet: an address, a volume, and one or two processes of the manual's
 * application. It is ready once `open()` has resolved, and runs the documented shutdown code on
 * SIGTERM. A replica that starts again at any address or on any volume is a new object.
 */
import { readConsistentIndex } from '@quorate/apply';
import { ClosedError } from '@quorate/client';
import type { ClusterOptions } from '@quorate/quorate/internal';
import { type Member, StartError, storeName } from '@quorate/server';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { Volume } from '../../cluster/volume.ts';
import { AppHost, type Site } from '../topology/app-host.ts';
import type { EmbeddedHandle, HostedApp } from '../topology/hosted-app.ts';

/** The fleet as one of its replicas sees it. */
export interface ReplicaFleet {
  readonly site: Site;
  readonly roughStartPercent: number;
  readonly checks: {
    started(replica: Replica, member: Member): void;
    opened(replica: Replica, handle: EmbeddedHandle): void;
    leaving(replica: Replica): void;
    keptSeat(replica: Replica): void;
    retiring(replica: Replica, member: Member): void;
  };
  readonly history: { readonly mayDiffer: boolean };
  resolve(): readonly string[];
  left(replica: Replica, isClosing: () => boolean): Promise<void>;
}

export interface ReplicaSpec {
  /** The host name. */
  readonly address: string;
  /** The `name` option. Default: the host name. */
  readonly name?: string | undefined;
  readonly volume: Volume;
  readonly zone?: string | undefined;
  readonly cluster: ClusterOptions | undefined;
  /** Two processes share the directory. Default: 1. */
  readonly processCount?: number;
  /** Whether it is a one-off script, whose member is not expected to be part of the cluster. */
  readonly isScript?: boolean;
  /** Whether the volume has the data of another cluster, which `open` must reject. */
  readonly isForeign?: boolean;
  readonly timeoutMs?: number;
}

export interface ShutdownCode {
  /** Whether the application calls `leave()` before `close()`. */
  readonly leaves: boolean;
  /** How long the application's own requests take to drain. */
  readonly drainMs: number;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

export class Replica extends AppHost {
  readonly spec: ReplicaSpec;
  override readonly started: AppHost['started'];
  /** Whether an outage separates it from the operator and the other replicas. */
  isAway = false;
  isTerminating = false;
  /** Whether its processes call {@link leave} until that resolves. */
  isLeaving = false;
  /** When `open` last resolved. */
  openedMs: number | undefined;
  /** The error with which a process last exited. */
  exitError: string | undefined;
  readonly #fleet: ReplicaFleet;
  /** The number of attempts to open that may still be cut short. */
  #roughStarts: number;
  /** The `timeoutMs` of the current attempt to open. */
  #timeoutMs: number | undefined;
  /** The handle on which `leave()` was called last. */
  #leaver: EmbeddedHandle | undefined;

  constructor(fleet: ReplicaFleet, spec: ReplicaSpec) {
    const { address, name = address, zone, processCount = 1 } = spec;
    const cluster = spec.cluster?.voters === undefined ? spec.cluster : { ...spec.cluster, zone };
    const options = { shared: processCount > 1, name, ...(cluster && { cluster }) };
    super(fleet.site, { config: fleet.site.context.cluster.configOf(address), options, processCount });
    this.spec = spec;
    this.sim.volume = spec.volume;
    this.started = spec.isScript === true ? undefined : (member, isClosing) => this.#started(member, isClosing);
    this.#fleet = fleet;
    this.#roughStarts = !spec.isScript && chance(this.random, fleet.roughStartPercent) ? 1 + this.random.below(2) : 0;
  }

  get name(): string {
    return this.sim.name;
  }

  /** A handle, while all processes are open and have not had SIGTERM. */
  get db(): EmbeddedHandle['db'] | undefined {
    return this.isTerminating || this.apps.some(({ handle }) => !handle) ? undefined : this.apps[0]!.db;
  }

  /** A crash while a member is created can leave an empty store, which its successor reuses. */
  async hasData(): Promise<boolean> {
    const { volume } = this.spec;
    const store = await volume.backends.durableCopy().open(storeName);
    return (await volume.hasLog()) || readConsistentIndex(store).index > 0;
  }

  /** Kills the processes, and keeps them from starting until {@link resume}. */
  suspend(): void {
    this.isStopped = true;
    for (const app of this.apps) app.crash();
  }

  resume(): void {
    this.isStopped = this.isTerminating;
    for (const app of this.apps) app.start();
  }

  /** Sends SIGTERM, and SIGKILL after the grace period. Resolves when the processes are gone. */
  async terminate(code: ShutdownCode): Promise<void> {
    this.isTerminating = true;
    this.isStopped = true;
    await Promise.all(this.apps.filter(({ alive }) => alive).map((app) => this.#shutDown(app, code)));
  }

  /** Calls `leave()` without a time limit, unless such a call is in progress. The fleet then discards the replica. */
  leave(): void {
    this.isLeaving = true;
    const handles = this.apps.flatMap(({ handle }) => handle ?? []);
    if (handles.length === 0 || handles.includes(this.#leaver!)) return;
    const handle = pick(this.random, handles);
    this.#leaver = handle;
    handle.process.guard(() => this.cluster.spawn(this.#leave(handle)))();
  }

  override resolve(): readonly string[] {
    return this.#fleet.resolve();
  }

  /** The first attempts may fail a startup probe, or block the event loop again and again. */
  starting(app: HostedApp): { timeoutMs?: number } {
    const { random, cluster } = this;
    const simProcess = app.process!;
    const whileOpening = (delayMs: number, act: () => void): unknown =>
      cluster.scheduler.after(delayMs, () => simProcess.alive && app.handle === undefined && act());
    const trouble = this.#roughStarts-- > 0 ? pick(random, ['timeout', 'SIGTERM', 'busy']) : undefined;
    this.#timeoutMs =
      trouble === 'timeout' && !this.options.shared ? logUniform(random, 100, 8_000) : this.spec.timeoutMs;
    if (trouble === 'SIGTERM') whileOpening(logUniform(random, 200, 3_000), () => app.close());
    for (let atMs = 0, left = trouble === 'busy' ? random.below(20) : 0; left > 0; left--) {
      const forMs = logUniform(random, 5, 400);
      whileOpening(atMs, () => app.pause(forMs));
      atMs += forMs + logUniform(random, 1, 20);
    }
    return this.#timeoutMs === undefined ? {} : { timeoutMs: this.#timeoutMs };
  }

  override opened(handle: EmbeddedHandle): void {
    this.#roughStarts = 0;
    this.#timeoutMs = undefined;
    this.openedMs = this.cluster.scheduler.nowMs;
    if (this.spec.isScript === true) return;
    this.#fleet.checks.opened(this, handle);
    super.opened(handle);
    if (this.isLeaving) this.leave();
  }

  failed(error: unknown): boolean {
    this.exitError = String(error);
    // A replica that cannot heal in time fails with the error that found the fork. Match its text,
    // because an error from a thread arrives as a plain CorruptionError.
    if (this.#hasBadData && String(error).includes('restored from an older copy')) return true;
    return error instanceof StartError ? this.#mayGiveUp : this.spec.volume.explains(error);
  }

  quarantined(): boolean {
    return this.#hasBadData;
  }

  get #hasBadData(): boolean {
    const { volume, isScript = false, isForeign = false } = this.spec;
    return volume.defect !== undefined || isScript || isForeign || (this.isStale && this.#fleet.history.mayDiffer);
  }

  /** Whether it has a reason to stop its member or to exit. */
  get #mayGiveUp(): boolean {
    return this.#hasBadData || this.#timeoutMs !== undefined;
  }

  #started(member: Member, isClosing: () => boolean): void {
    const { checks } = this.#fleet;
    checks.started(this, member);
    const stop = member.stop.bind(member);
    member.stop = async (...options) => {
      await stop(...options);
      // A full disk makes a pending `open()` stop its member and reject.
      const failsToOpen = this.cluster.limitsToDisk && this.apps.some((app) => app.holdsLock && app.db === undefined);
      if (!isClosing() && !this.#mayGiveUp && !failsToOpen) checks.retiring(this, member);
    };
  }

  async #shutDown(app: HostedApp, { leaves, drainMs, graceMs }: ShutdownCode): Promise<void> {
    const { db, process: simProcess } = app;
    const exited = new Promise<void>((resolve) => simProcess!.onDeath(resolve));
    const drain = async (): Promise<void> => {
      const canLeave = leaves && this.spec.cluster?.voters !== undefined;
      if (canLeave) this.#fleet.checks.leaving(this);
      const left = canLeave && db!.leave({ waitForSpare: false, timeoutMs: 0.8 * graceMs }).catch(() => {});
      await simProcess!.later(drainMs, () => {});
      await left;
      app.close();
    };
    const kill = this.cluster.scheduler.after(graceMs, () => app.crash());
    // Like the templates, it exits immediately if it has not opened yet.
    simProcess!.guard(() => (db === undefined ? app.crash() : this.cluster.spawn(drain())))();
    await exited;
    kill.cancel();
  }

  async #leave({ db, process: simProcess, isClosing }: EmbeddedHandle): Promise<void> {
    const timeoutMs = Number.POSITIVE_INFINITY;
    this.#fleet.checks.leaving(this);
    try {
      if (chance(this.random, 40)) {
        await db.leave({ timeoutMs, waitForSpare: false });
        if (this.sim.running !== undefined) this.#fleet.checks.keptSeat(this);
      }
      await db.leave({ timeoutMs });
      if (simProcess.alive) this.cluster.spawn(this.#fleet.left(this, isClosing));
    } catch (error) {
      // A shutdown rejects the call, and the next process repeats it.
      if (simProcess.alive && !(error instanceof ClosedError && isClosing())) throw error;
    }
  }
}
