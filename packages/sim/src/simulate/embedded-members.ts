/**
 * The members of a run with the option `embedded`. A spawned process opens one of their data
 * directories. While no process uses a directory, an idle one does, so that the test has a cluster.
 */
import type { Quorate } from '@quorate/quorate/internal';
import { EmbeddedApp } from '../apps/embedded-app.ts';
import type { AppContext, AppOptions, Direction } from '../apps/sim-app.ts';
import { appsOf } from '../apps/sim-apps.ts';
import { SimDirectory } from '../apps/sim-directory.ts';
import type { Host } from '../apps/sim-platform.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { FaultInjector } from '../faults/injector.ts';
import { partitionMember } from './targeted-faults.ts';

interface MemberHost extends Host {
  readonly injector: FaultInjector;
  /** The last one runs. The first is the idle application. */
  readonly apps: MemberApp[];
}

/** Delay before a process that went down with its member is restarted. */
const restartMs = 200;

export class EmbeddedMembers {
  readonly #hosts: MemberHost[];

  /** Replaces the members of `cluster`, and starts them. */
  constructor(cluster: SimCluster, injector: FaultInjector) {
    const common = { cluster, injector, ports: new Map(), resolve: () => [], started: () => {} };
    this.#hosts = cluster.members.map(({ name, config }, i) => {
      const random = cluster.fork(`host ${name}`);
      const directory = new SimDirectory(cluster, random, config);
      cluster.members[i] = directory.sim;
      const host: MemberHost = { ...common, random, directory, apps: [] };
      const main = (context: AppContext): Promise<void> => idle.openMember(context).then(() => new Promise(() => {}));
      const idle: MemberApp = new MemberApp(host, { name, isReliable: true, main });
      idle.takeHost();
      return host;
    });
  }

  /** Starts an application on the first free host. Throws TypeError if there is none. */
  add(options: AppOptions): MemberApp {
    const host = this.#hosts.find(({ apps }) => apps.length === 1);
    if (host === undefined) {
      throw new TypeError(
        `cannot spawn ${options.name}, because with embedded, each process needs its own member, and ` +
          `members is ${this.#hosts.length}. Raise members, or use service() for code without a member.`,
      );
    }
    const app = new MemberApp(host, options);
    host.cluster.trace.add(`${app.name} embeds ${host.directory.sim.name}`);
    appsOf(host.cluster).all.push(app);
    app.takeHost();
    return app;
  }
}

export class MemberApp extends EmbeddedApp<MemberHost> {
  /** Kills the application that has the host now, and starts this one. */
  takeHost(): void {
    this.host.apps.at(-1)?.process?.kill();
    this.host.apps.push(this);
    this.start();
  }

  /** Opens the host's member, which is standalone if the cluster has no other. */
  openMember({ clock }: AppContext): Promise<Quorate> {
    const { name, initialCluster } = this.host.directory.sim.config;
    const members = Object.fromEntries(initialCluster.map((member) => [member.name, member.peerUrls]));
    return this.open(initialCluster.length === 1 ? { name } : { name, cluster: { members } }, clock);
  }

  override start(): void {
    const { cluster, apps } = this.host;
    if (this.alive || this.crashCount > 0 || apps.at(-1) !== this) return;
    super.start();
    this.process!.onDeath(() => {
      if (this.isDone) apps.pop();
      cluster.scheduler.after(this.isDone ? 0 : restartMs, () => apps.at(-1)!.start());
    });
  }

  /** Loses power too, after which any part of the unsynced writes may be on the disk. */
  override crash(): void {
    if (this.holdsLock) this.host.directory.sim.crash('power');
    super.crash();
  }

  override cut(durationMs: number, names?: readonly string[], direction: Direction = 'both'): void {
    const { cluster, injector, directory } = this.host;
    partitionMember({ cluster, injector, forMs: durationMs }, directory.sim, direction, names);
  }
}
