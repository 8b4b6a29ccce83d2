/**
 * One container of a simulated deployment. Its process is the manual's application: it is ready
 * once `open()` has resolved, and runs the documented shutdown code on SIGTERM.
 */
import type { Random } from '@quorate/base';
import { type Member, StartError } from '@quorate/server';
import type { ClusterOptions, Quorate } from 'quorate/internal';
import type { ClientPort } from '../../apps/client-port.ts';
import { EmbeddedApp } from '../../apps/embedded-app.ts';
import type { AppContext } from '../../apps/sim-app.ts';
import { SimDirectory } from '../../apps/sim-directory.ts';
import type { SimProcess } from '../../cluster/process.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { isInjected } from '../../cluster/sim-disk.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import type { SimNetwork } from '../../cluster/sim-network.ts';
import type { Volume } from '../../cluster/volume.ts';

export interface ContainerSpec {
  /** The host name, which is also the address. */
  readonly address: string;
  /** The `name` option. Default: the host name. */
  readonly name?: string | undefined;
  readonly volume: Volume;
  /** The zone of its host. */
  readonly zone?: string | undefined;
  readonly cluster: ClusterOptions | undefined;
  /** Returns the `timeoutMs` of the next `open`. The process exits when that rejects. */
  readonly openTimeoutMs?: () => number | undefined;
  /** Whether it is a one-off script, whose member is not expected to be part of the cluster. */
  readonly isScript?: boolean;
  /** The network of its member, if not that of the cluster. */
  readonly network?: SimNetwork;
}

/** What containers have in common. */
export interface Site {
  readonly cluster: SimCluster;
  readonly random: Random;
  readonly ports: Map<string, ClientPort>;
  readonly containers: readonly Container[];
  readonly checks: {
    started(container: Container, member: Member): void;
    opened(container: Container, all: readonly Container[]): void;
    quarantined(container: Container): void;
  };
  /** The addresses that the name in `join` resolves to. */
  addresses(): readonly string[];
}

export interface ShutdownCode {
  /** Whether the application calls `leave()` before `close()`. */
  readonly leaves: boolean;
  /** How long the application's own requests take to drain. */
  readonly drainMs: number;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

export class Container extends EmbeddedApp {
  readonly spec: ContainerSpec;
  readonly sim: SimMember;
  /** Why the cluster or the data directory last rejected an attempt to open. */
  startError: string | undefined;
  isTerminating = false;
  readonly #site: Site;
  #isSuspended = false;

  constructor(spec: ContainerSpec, site: Site) {
    const { address: name, isScript = false } = spec;
    const { cluster, random, ports } = site;
    const directory = new SimDirectory(cluster, random, cluster.configOf(name), spec.network);
    const started = isScript ? undefined : (member: Member) => site.checks.started(this, member);
    const host = { cluster, random, directory, ports, resolve: () => site.addresses(), started };
    super(host, { name, main: (context) => this.#main(context) });
    this.spec = spec;
    this.#site = site;
    this.sim = directory.sim;
    this.sim.volume = spec.volume;
  }

  /** The handle, while the container is ready. */
  override get db(): Quorate | undefined {
    return this.isTerminating ? undefined : super.db;
  }

  override start(): void {
    if (!this.#isSuspended && !this.isTerminating) super.start();
  }

  /** Kills the container, and keeps it from starting until {@link resume}. */
  suspend(): void {
    this.#isSuspended = true;
    this.crash();
  }

  resume(): void {
    this.#isSuspended = false;
  }

  /** Sends SIGTERM, and SIGKILL after the grace period. Resolves when the process is gone. */
  async terminate(code: ShutdownCode): Promise<void> {
    this.isTerminating = true;
    if (!this.alive) return;
    const simProcess = this.process!;
    const exited = new Promise<void>((resolve) => simProcess.onDeath(resolve));
    const exit = (): void => this.crash();
    const kill = this.#site.cluster.scheduler.after(code.graceMs, exit);
    simProcess.guard(() => void this.#shutDown(code).then(exit, (error: unknown) => this.fail(simProcess, error)))();
    await exited;
    kill.cancel();
  }

  protected override fail(simProcess: SimProcess, error: unknown): void {
    if (error instanceof StartError && simProcess.alive) this.startError = error.message;
    super.fail(simProcess, error, error instanceof StartError || isInjected(error) || this.sim.volume.explains(error));
  }

  protected override quarantined(): void {
    if (this.spec.isScript !== true) this.#site.checks.quarantined(this);
  }

  /** Like the templates, it exits immediately if it has not opened yet. */
  async #shutDown({ leaves, drainMs, graceMs }: ShutdownCode): Promise<void> {
    const db = super.db;
    if (db === undefined) return;
    const canLeave = leaves && this.spec.cluster?.voters !== undefined;
    const left = canLeave ? db.leave({ waitForSpare: false, timeoutMs: 0.8 * graceMs }).catch(ignore) : undefined;
    await this.process!.later(drainMs, ignore);
    await left;
    await db.close();
  }

  #main({ clock }: AppContext): Promise<void> {
    const { name, cluster, zone, openTimeoutMs, isScript = false } = this.spec;
    const timeoutMs = openTimeoutMs?.();
    const options = {
      ...(name === undefined ? {} : { name }),
      ...(cluster && { cluster: cluster.voters === undefined ? cluster : { ...cluster, zone } }),
      ...(timeoutMs === undefined ? {} : { timeoutMs }),
    };
    return this.serve(options, clock, () => {
      if (!isScript) this.#site.checks.opened(this, this.#site.containers);
      this.#site.cluster.trace.add(`${this.name} is ready`);
    });
  }
}

function ignore(): void {}
