/**
 * The application of the embedded topologies, whose handles run the code of the workloads. A
 * supervisor restarts it after it crashes or shuts down.
 */
import type { ClusterOptions, Quorate } from '@quorate/quorate/internal';
import { EmbeddedApp } from '../../apps/embedded-app.ts';
import type { AppContext, Direction } from '../../apps/sim-app.ts';
import type { Host } from '../../apps/sim-platform.ts';
import type { SimProcess } from '../../cluster/process.ts';
import { chance, logUniform } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { ProductTimers } from './product-timers.ts';
import type { Handle } from './topology.ts';

export interface EmbeddedHandle extends Handle {
  readonly app: HostedApp;
  readonly db: Quorate;
  /** When its process started. */
  readonly startedMs: number;
}

export interface TopologyHost extends Host {
  readonly options: { readonly shared: boolean; readonly name?: string; readonly cluster?: ClusterOptions };
  /** Whether the host is gone for good. */
  readonly isRemoved: boolean;
  /** Whether the supervisor leaves its processes down. */
  readonly isStopped: boolean;
  /** Whether it may serve a history that will be given up. */
  readonly isStale: boolean;
  /** Blocks the traffic between this host and the named ones, or all others. */
  partition(durationMs: number, names: readonly string[] | undefined, direction: Direction): void;
  opened(handle: EmbeddedHandle): void;
  /** Called when a process starts. Returns further options for its `open`. */
  starting?(app: HostedApp): { timeoutMs?: number };
  /** Called when a process exits with an error. Returns whether the host's state explains it. */
  failed?(error: unknown): boolean;
  /** Called when a replica stops trusting its data. Returns whether the host's state explains it. */
  quarantined?(): boolean;
}

/** The share of each cluster's processes that open their member with `thread`. Default: none. */
export const threadPercents: WeakMap<SimCluster, number> = new WeakMap();

export class HostedApp extends EmbeddedApp<TopologyHost> {
  #handle: EmbeddedHandle | undefined;

  constructor(host: TopologyHost, name: string) {
    super(host, { name, main: (context) => this.#main(context) });
  }

  get handle(): EmbeddedHandle | undefined {
    return this.#handle?.db === this.db ? this.#handle : undefined;
  }

  override get isTarget(): boolean {
    return !this.host.isRemoved;
  }

  override start(): void {
    if (!this.host.isRemoved && !this.host.isStopped) super.start();
  }

  /** Partitions the whole host. The socket of a shared directory is not affected. */
  override cut(durationMs: number, members?: readonly string[], direction: Direction = 'both'): void {
    this.host.partition(durationMs, members, direction);
  }

  protected override fail(simProcess: SimProcess, error: unknown): void {
    if (simProcess.alive) super.fail(simProcess, error, this.host.failed?.(error) === true || this.mayExitOn(error));
  }

  protected override quarantined(reason: unknown): void {
    if (this.host.quarantined?.() !== true) super.quarantined(reason);
  }

  #main({ clock: ownClock, process: simProcess, id }: AppContext): Promise<void> {
    const { cluster, random, directory, options } = this.host;
    const { scheduler, trace } = cluster;
    const startedMs = scheduler.nowMs;
    const timers = new ProductTimers(ownClock);
    const thread = threadPercents.has(cluster) && chance(random, threadPercents.get(cluster)!);
    simProcess.onDeath(() => scheduler.after(logUniform(random, 10, 1_000), () => this.start()));
    const all = { name: directory.sim.name, ...options, thread, ...this.host.starting?.(this) };
    return this.serve(all, timers.clock, (db) => {
      // A plain embedded member has the clock of its host.
      const clock = db.clock === timers.clock ? ownClock : db.clock;
      // A fatal error rejects the calls in flight, whose callers still run in the same turn.
      const isClosing = (): boolean => !simProcess.alive || this.isClosing;
      this.#handle = { app: this, process: simProcess, id, db, clock, timers, startedMs, isClosing };
      trace.add(`${id} has opened`);
      this.host.opened(this.#handle);
    });
  }
}
