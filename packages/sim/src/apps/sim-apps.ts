/**
 * The applications of a simulated cluster. While the simulation runs, the ids and jitter of the
 * client and the recipes come from its seed.
 */
import type { Random } from '@quorate/base';
import { replaceSystem, type System } from '@quorate/client/internal';
import type { Member } from '@quorate/server';
import { getOrInsert } from '../cluster/maps.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { Scheduler } from '../scheduler.ts';
import { ClientPort } from './client-port.ts';
import { type AppNetwork, type AppOptions, SimApp } from './sim-app.ts';
import type { SimBalancer } from './sim-balancer.ts';

const appsByCluster = new WeakMap<SimCluster, SimApps>();

/** Returns the applications of `cluster`, which all of its workloads share. */
export function appsOf(cluster: SimCluster): SimApps {
  return getOrInsert(appsByCluster, cluster, () => new SimApps(cluster));
}

export class SimApps implements AppNetwork {
  readonly all: SimApp[] = [];
  /** Balancers by hostname. If there are any, clients list them instead of the members. */
  readonly balancers: Map<string, SimBalancer> = new Map();
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly system: System;
  /** Maximum duration of a planned fault, which should exceed the TTLs in use. */
  faultMsMax = 7_000;
  readonly #cluster: SimCluster;
  readonly #ports = new WeakMap<Member, ClientPort>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.scheduler = cluster.scheduler;
    this.random = cluster.fork('applications');
    this.system = seededSystem(cluster, this.random);
    this.scheduler.whileRunning(() => replaceSystem(this.system));
  }

  /** Adds an application and starts its first process. */
  add(options: AppOptions): SimApp {
    const app = new SimApp(this, options);
    this.all.push(app);
    app.start();
    return app;
  }

  /** Ends the network faults of all applications, and restarts those that are down. */
  heal(): void {
    for (const app of this.all) app.heal();
  }

  endpoints(): string[] {
    const hosts = this.balancers.size > 0 ? [...this.balancers.keys()] : this.#cluster.members.map(({ name }) => name);
    return hosts.map((host) => `http://${host}:2379`);
  }

  route(host: string, client: string): string {
    return this.balancers.get(host)?.route(client) ?? host;
  }

  /** Like kvd, a member listens from its start, but serves only once it has joined the cluster. */
  portOf(name: string): ClientPort | 'starting' | undefined {
    const host = this.#cluster.members.find((member) => member.name === name && member.alive);
    if (host === undefined) return undefined;
    const member = host.running;
    if (member === undefined || !host.isPublished) return 'starting';
    return getOrInsert(this.#ports, member, () => new ClientPort(host, member));
  }

  /** Draws the latency of a message, which follows that of the members' network. */
  readonly delayMs = (): number => {
    const { delayMinMs, delayMaxMs } = this.#cluster.network.faults;
    return delayMinMs + ((delayMaxMs - delayMinMs) * this.random.below(1000)) / 1000;
  };
}

function seededSystem({ scheduler, trace, output }: SimCluster, random: Random): System {
  const randomBytes = (size: number): Buffer => Buffer.from(Array.from({ length: size }, () => random.below(256)));
  return {
    random,
    randomBytes,
    randomUuid: () =>
      randomBytes(16)
        .toString('hex')
        .replace(/(.{8})(.{4}).(.{3}).(.{3})/, '$1-$2-4$3-8$4-'),
    hostname: () => 'simulator',
    pid: 1,
    stackOf: (error) => error.stack?.replace(/\n +at .*/g, ''),
    observesGc: false,
    warn(text) {
      trace.add(`warning: ${text}`);
      output.check(text);
    },
    throwUncaught: (error) => scheduler.fail(error),
  };
}
