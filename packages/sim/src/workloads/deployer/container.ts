/**
 * One container of a simulated deployment. Its process is the manual's application: it is ready
 * once `open()` has resolved, and runs the documented shutdown code on SIGTERM.
 */
import type { Logger } from '@quorate/base';
import type { Member } from '@quorate/server';
import { type ClusterOptions, openOn, type Quorate } from 'quorate/internal';
import type { ClientPort } from '../../apps/client-port.ts';
import { nodeLikeClock } from '../../apps/sim-app.ts';
import { simPlatform } from '../../apps/sim-platform.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { Program, ProgramHost, SimMember } from '../../cluster/sim-member.ts';
import type { SimNetwork } from '../../cluster/sim-network.ts';
import type { Volume } from '../../cluster/volume.ts';
import { isQuarantineWarning } from '../topology/quarantine-warning.ts';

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
  readonly ports: Map<string, ClientPort>;
  readonly checks: { quarantined(container: Container): void };
  /** The addresses that the name in `join` resolves to. */
  addresses(): readonly string[];
  started(container: Container, member: Member): void;
  opened(container: Container): void;
}

export interface ShutdownCode {
  /** Whether the application calls `leave()` before `close()`. */
  readonly leaves: boolean;
  /** How long the application's own requests take to drain. */
  readonly drainMs: number;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

export class Container {
  readonly spec: ContainerSpec;
  readonly sim: SimMember;
  readonly #site: Site;
  #db: Quorate | undefined;
  #isTerminating = false;

  constructor(spec: ContainerSpec, site: Site) {
    const { address: name, volume, network = site.cluster.network } = spec;
    const initialCluster = [{ name, peerUrls: [`http://${name}:2380`] }];
    const config = { ...site.cluster.config, name, initialCluster, advertiseClientUrls: [] };
    this.spec = spec;
    this.#site = site;
    this.sim = site.cluster.createMember(config, { network, program: (host) => this.#run(host) });
    this.sim.volume = volume;
  }

  /** The handle, while the container is ready. */
  get db(): Quorate | undefined {
    return this.sim.alive && !this.#isTerminating ? this.#db : undefined;
  }

  get isTerminating(): boolean {
    return this.#isTerminating;
  }

  /** Keeps the container from starting until {@link resume}. */
  suspend(): void {
    this.sim.launcher = () => undefined;
  }

  resume(): void {
    if (!this.#isTerminating) this.sim.launcher = undefined;
  }

  /** Sends SIGTERM, and SIGKILL after the grace period. Resolves when the process is gone. */
  async terminate(code: ShutdownCode): Promise<void> {
    const { sim } = this;
    const { scheduler } = this.#site.cluster;
    this.#isTerminating = true;
    this.suspend();
    if (!sim.alive) return;
    const simProcess = sim.process!;
    const exited = new Promise<void>((resolve) => simProcess.onDeath(resolve));
    const exit = (): void => sim.crash('process');
    const kill = scheduler.after(code.graceMs, exit);
    simProcess.guard(() => void this.#shutDown(code).then(exit, (error: unknown) => sim.fail(error, simProcess)))();
    await exited;
    kill.cancel();
  }

  /** Like the templates, it exits immediately if it has not opened yet. */
  async #shutDown({ leaves, drainMs, graceMs }: ShutdownCode): Promise<void> {
    const db = this.#db;
    if (db === undefined) return;
    const canLeave = leaves && this.spec.cluster?.voters !== undefined;
    const left = canLeave ? db.leave({ waitForSpare: false, timeoutMs: 0.8 * graceMs }).catch(ignore) : undefined;
    await this.sim.process!.later(drainMs, ignore);
    await left;
    await db.close();
  }

  #run(host: ProgramHost): Program {
    const site = this.#site;
    const { cluster, ports } = site;
    const { name, cluster: given, zone, openTimeoutMs, isScript = false } = this.spec;
    const clusterOptions = given?.voters === undefined ? given : { ...given, zone };
    const onMember = isScript ? undefined : (member: Member) => site.started(this, member);
    const platform = simPlatform({
      cluster,
      sim: this.sim,
      process: host.process,
      clock: nodeLikeClock(cluster.scheduler, host.process),
      random: host.runtime().random,
      host: () => host,
      ports,
      resolve: () => site.addresses(),
      onMember,
    });
    const timeoutMs = openTimeoutMs?.();
    this.#db = undefined;
    openOn(platform, {
      dataDir: 'data',
      ...(name === undefined ? {} : { name }),
      ...(clusterOptions === undefined ? {} : { cluster: clusterOptions }),
      ...(timeoutMs === undefined ? {} : { timeoutMs }),
      logger: this.#logger(),
      onFatal: host.fail,
    }).then((db) => {
      if (!host.process.alive) return;
      this.#db = db;
      if (!isScript) site.opened(this);
      cluster.trace.add(`${this.sim.name} is ready`);
    }, host.fail);
    return { stop: async () => await this.#db?.close() };
  }

  #logger(): Omit<Logger, 'with'> {
    const { cluster, checks } = this.#site;
    const warn: Logger['warn'] = (message, { reason } = {}) => {
      cluster.trace.add(`${this.sim.name} warns: ${message}${reason === undefined ? '' : `: ${reason}`}`);
      if (isQuarantineWarning(message) && this.spec.isScript !== true) checks.quarantined(this);
    };
    return { debug: ignore, info: ignore, warn, error: warn };
  }
}

function ignore(): void {}
