/** A simulated host: a data directory, and the applications that open it. */
import type { Random } from '@quorate/base';
import type { MemberConfig } from '@quorate/server';
import type { ClientPort } from '../../apps/client-port.ts';
import type { Direction } from '../../apps/sim-app.ts';
import { SimDirectory } from '../../apps/sim-directory.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import type { WorkloadContext } from '../workload.ts';
import { type EmbeddedHandle, HostedApp, type TopologyHost } from './hosted-app.ts';

/** What all hosts have in common. */
export interface Site {
  readonly context: WorkloadContext;
  readonly hosts: readonly AppHost[];
  readonly ports: Map<string, ClientPort>;
  opened(handle: EmbeddedHandle): void;
}

export interface HostSpec {
  readonly config: MemberConfig;
  readonly options: TopologyHost['options'];
  readonly processCount: number;
}

export class AppHost implements TopologyHost {
  readonly cluster: SimCluster;
  readonly random: Random;
  readonly directory: SimDirectory;
  readonly options: HostSpec['options'];
  readonly ports: Map<string, ClientPort>;
  readonly apps: readonly HostedApp[];
  readonly started: TopologyHost['started'] = () => {};
  isRemoved = false;
  isStopped = false;
  isStale = false;
  readonly #site: Site;

  constructor(site: Site, { config, options, processCount }: HostSpec) {
    this.#site = site;
    this.cluster = site.context.cluster;
    this.random = site.context.random;
    this.options = options;
    this.ports = site.ports;
    this.directory = new SimDirectory(this.cluster, this.random, config);
    const nameOf = (i: number): string => (options.shared ? `${config.name}/p${i + 1}` : config.name);
    this.apps = Array.from({ length: processCount }, (_, i) => new HostedApp(this, nameOf(i)));
  }

  get sim(): SimMember {
    return this.directory.sim;
  }

  /** Kills all processes, and discards unsynced writes. */
  losePower(): void {
    this.sim.crash('power');
    for (const app of this.apps) app.crash();
  }

  resolve(): readonly string[] {
    return this.#site.hosts.map(({ sim }) => sim.name);
  }

  partition(durationMs: number, names: readonly string[] | undefined, direction: Direction): void {
    const { injector } = this.#site.context;
    const others = this.#site.hosts
      .map(({ sim }) => sim)
      .filter((sim) => sim !== this.sim && (names?.includes(sim.name) ?? true));
    if (!injector.isInjecting || others.length === 0) return;
    injector.hold(
      { members: [], apply: () => this.cluster.network.partition([this.sim], others, direction) },
      durationMs,
    );
  }

  opened(handle: EmbeddedHandle): void {
    this.#site.opened(handle);
  }
}
