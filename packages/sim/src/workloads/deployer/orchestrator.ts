/**
 * Starts, restarts and stops the containers of one application, as Kubernetes or ECS would. It
 * knows readiness and the termination grace period, but not which replicas are voters.
 */
import type { Random } from '@quorate/base';
import type { ClusterOptions } from 'quorate/internal';
import type { ClientPort } from '../../apps/client-port.ts';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { Volume } from '../../cluster/volume.ts';
import type { FaultInjector } from '../../faults/injector.ts';
import type { WorkloadContext } from '../workload.ts';
import { Container, type ContainerSpec, type ShutdownCode, type Site } from './container.ts';
import type { DeploymentChecks } from './deployment-checks.ts';

/** How long a container may take to become ready, like Kubernetes' progress deadline. */
const progressDeadlineMs = 180_000;
const restartMs = 200;
/** Longer than any incident, which ends its conditions itself. */
const foreverMs = 3_600_000;

export class Orchestrator implements Site {
  readonly cluster: SimCluster;
  readonly random: Random;
  readonly ports: Map<string, ClientPort> = new Map();
  /** The containers that exist, including those that are terminating. */
  readonly containers: Container[] = [];
  /** The application's `cluster` option. */
  readonly fleet: ClusterOptions;
  readonly checks: DeploymentChecks;
  /** The zones of the hosts. Empty if the application does not know them. */
  readonly zones: readonly string[];
  readonly #injector: FaultInjector;
  /** Whether a new container can get the address of an earlier one. */
  readonly #reusesAddresses: boolean;
  readonly #usedAddresses: string[] = [];
  readonly #busyPercent: number;
  readonly #impatientPercent: number;
  #isDeploying = true;
  #conditionCount = 0;

  constructor({ cluster, random, injector }: WorkloadContext, fleet: ClusterOptions, checks: DeploymentChecks) {
    this.cluster = cluster;
    this.fleet = fleet;
    this.checks = checks;
    this.zones = pick(random, [[], [], ['a', 'b', 'c'], ['a', 'b', 'c'], ['a', 'b', 'c'], ['a', 'b']]);
    this.#injector = injector;
    this.random = random;
    this.#reusesAddresses = chance(random, 50);
    this.#busyPercent = pick(random, [0, 30, 100]);
    this.#impatientPercent = pick(random, [0, 50, 100]);
    this.#expose();
    this.#supervise();
  }

  /** Whether the simulator may still inject faults. */
  get hasFaults(): boolean {
    return this.#injector.isInjecting;
  }

  addresses(): readonly string[] {
    return this.containers.map(({ spec }) => spec.address);
  }

  /** Returns an address that no container has, and that is not one of `reserved`. */
  freeAddress(reserved: readonly string[] = []): string {
    const used = this.#usedAddresses;
    const free = used.filter((address) => !this.addresses().includes(address) && !reserved.includes(address));
    if (this.#reusesAddresses && free.length > 0) return pick(this.random, free);
    // Names sort in no relation to their age.
    used.push(`${'mzafrc'[used.length % 6]}${used.length + 1}`);
    return used.at(-1)!;
  }

  /**
   * Creates a container of the application, which starts once its image has been pulled. By default
   * it has a new address and an empty disk, in the zone with the fewest containers.
   */
  create(spec: Partial<ContainerSpec> = {}, pullMs = 0): Container {
    const { random } = this;
    // The first attempts may give up early, as after a failed startup probe.
    let attempts = chance(random, this.#impatientPercent) ? 1 + random.below(2) : 0;
    const openTimeoutMs = (): number | undefined => (attempts-- > 0 ? logUniform(random, 100, 8_000) : undefined);
    const { address = this.freeAddress(), volume = new Volume(), zone = this.#emptiestZone() } = spec;
    const container = new Container({ cluster: this.fleet, ...spec, address, volume, zone, openTimeoutMs }, this);
    this.checks.created(container);
    this.containers.push(container);
    this.#expose();
    if (pullMs > 0) {
      container.suspend();
      this.cluster.scheduler.after(pullMs, () => container.resume());
    }
    this.#start(container);
    if (this.#conditionCount > 0) this.#reapplyConditions();
    return container;
  }

  /** Resolves when all of `containers` are ready at the same time. */
  ready(containers: readonly Container[]): Promise<void> {
    return this.cluster.waitFor(() => {
      const waiting = containers.find(({ db }) => db === undefined);
      return waiting && `${waiting.sim.name} to become ready`;
    }, progressDeadlineMs);
  }

  /** Terminates a container, and keeps its disk. */
  async stop(container: Container, code: ShutdownCode): Promise<void> {
    this.cluster.trace.addFault(`${container.sim.name} gets SIGTERM`);
    await container.terminate(code);
    this.containers.splice(this.containers.indexOf(container), 1);
    this.#expose();
  }

  /** Terminates a container, and deletes its disk. */
  async destroy(container: Container, code: ShutdownCode): Promise<void> {
    this.checks.observe(this.containers);
    await this.stop(container, code);
    this.cluster.trace.addFault(`the disk of ${container.sim.name} is deleted`);
    this.checks.deleted(container.spec.volume, this.containers);
  }

  /** Cuts `side` off from all other containers, also from future ones. Returns the repair. */
  partition(side: readonly Container[]): () => void {
    const hostsOf = (containers: readonly Container[]) => containers.map(({ sim }) => sim);
    return this.hold(() => this.cluster.network.partition(hostsOf(side), hostsOf(this.containers)));
  }

  /** Turns off the hosts of `containers`. Returns the repair. */
  powerOff(containers: readonly Container[]): () => void {
    for (const container of containers) {
      container.sim.crash('power');
      container.suspend();
    }
    return () => {
      for (const container of containers) container.resume();
    };
  }

  /** Keeps a condition of hosts or links in place. Returns the repair. */
  hold(apply: () => void): () => void {
    let isActive = true;
    this.#conditionCount++;
    this.#injector.hold({ members: [], apply: () => isActive && apply() }, foreverMs);
    return () => {
      isActive = false;
      this.#conditionCount--;
      this.#reapplyConditions();
    };
  }

  /** Hands the voters over to the simulator's final checks. */
  exposeVoters(): void {
    this.#isDeploying = false;
    this.#expose(this.checks.votersAmong(this.containers));
  }

  #emptiestZone(): string | undefined {
    const sizeOf = (zone: string): number => this.containers.filter(({ spec }) => spec.zone === zone).length;
    return shuffled(this.random, this.zones).sort((a, b) => sizeOf(a) - sizeOf(b))[0];
  }

  /** The injector recomputes all conditions whenever one starts. */
  #reapplyConditions(): void {
    this.#injector.hold({ members: [] }, 0);
  }

  #start(container: Container): void {
    const { scheduler } = this.cluster;
    if (container.alive || container.sim.conditions.isDown) return;
    container.start();
    if (!container.alive || !this.#isDeploying || !chance(this.random, this.#busyPercent)) return;
    // The application blocks the event loop again and again while it starts.
    const simProcess = container.process!;
    for (let atMs = 0, left = this.random.below(20); left > 0; left--) {
      const forMs = logUniform(this.random, 5, 400);
      scheduler.after(atMs, () => simProcess.pause(forMs));
      atMs += forMs + logUniform(this.random, 1, 20);
    }
  }

  #supervise(): void {
    this.cluster.scheduler.after(restartMs, () => this.#supervise());
    if (this.#isDeploying) this.checks.observe(this.containers);
    for (const container of this.containers) this.#start(container);
  }

  /** Sets the hosts that the simulator injects faults into. */
  #expose(containers: readonly Container[] = this.containers): void {
    this.cluster.members.splice(0, Number.POSITIVE_INFINITY, ...containers.map(({ sim }) => sim));
  }
}
