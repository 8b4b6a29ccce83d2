/**
 * Creates, stops and deletes the replicas of one application, as Kubernetes or ECS would, and takes
 * their hosts away in outages. A replica runs at any address on any volume, so a restore or a clone
 * passes one of {@link Fleet.snapshots} to {@link Fleet.create}.
 */
import type { Random } from '@quorate/base';
import type { ClusterOptions } from '@quorate/quorate/internal';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { Volume } from '../../cluster/volume.ts';
import { namesOf } from '../../faults/network-faults.ts';
import { EmbeddedTopology } from '../topology/embedded-topology.ts';
import { ServiceCheck, serviceMsMax } from '../topology/service-check.ts';
import type { WorkloadContext } from '../workload.ts';
import { FleetChecks } from './fleet-checks.ts';
import { HistoryChecks } from './history-checks.ts';
import { Replica, type ReplicaSpec, type ShutdownCode } from './replica.ts';

/** A copy of a volume at some instant. */
export interface Snapshot {
  /** The volume, or the one that has since been restored in its place. */
  of: Volume;
  readonly copy: Volume;
  /** The number of forks before it, or undefined if it was taken during one. */
  readonly forkCount: number | undefined;
  /** Whether the fleet had all its voters and the replica had opened, so that the volume knows its cluster. */
  readonly isFormed: boolean;
}

const pollMs = 50;
const snapshotsMax = 24;
/** Faults can leave a snapshot transfer, a learner and a bootstrap to time out, one after another. */
const afterFaultsMsMax = 90_000;

export class Fleet {
  readonly context: WorkloadContext;
  readonly cluster: SimCluster;
  readonly random: Random;
  readonly site: EmbeddedTopology<Replica>;
  readonly checks: FleetChecks;
  readonly history: HistoryChecks;
  readonly snapshots: Snapshot[] = [];
  /** The addresses that replicas have had, oldest first. */
  readonly usedAddresses: string[] = [];
  /** The application's `cluster` option. */
  readonly options: ClusterOptions & { readonly voters: number; readonly voterGraceMs: number };
  /** The application's shutdown code. */
  readonly code: ShutdownCode;
  /** The zones of the hosts. Empty if the application does not know them. */
  readonly zones: readonly string[];
  /** Share of the new replicas whose first attempts to open are disturbed. */
  roughStartPercent = 0;
  /** Whether there has been no random fault since the fleet last settled. */
  isHealthy = false;
  /** Whether faults may add and remove replicas, which would upset most operations. */
  mayResize = true;
  /** Whether faults can hit all replicas. Afterward, `cluster.members` has only those with a seat. */
  isDisturbed = true;
  /** Returns the replicas that the name in `join` resolves to. */
  listed: () => readonly Replica[] = () => this.site.hosts;
  /** Whether new replicas may join a history that will be given up. */
  isStale = false;
  readonly #addressPrefix: string;
  /** Share of the hosts on which two processes share the directory. */
  readonly #sharedPercent: number;
  /** Whether a new replica can get the address of an earlier one. */
  readonly #reusesAddresses: boolean;
  #service: ServiceCheck | undefined;

  constructor(context: WorkloadContext, zones: readonly string[] = [], name: 'fleet' | 'clone' = 'fleet') {
    const { cluster, random } = context;
    const [voters, voterGraceMs] = [cluster.members.length, logUniform(random, 2_000, 6_000)];
    this.context = context;
    this.cluster = cluster;
    this.random = random;
    this.zones = zones;
    this.options = { join: ['peers'], voters, voterGraceMs, listenPeerUrls: ['http://0.0.0.0:2380'] };
    this.code = { leaves: chance(random, 60), drainMs: logUniform(random, 1, 2_000), graceMs: 30_000 };
    this.#sharedPercent = pick(random, [0, 0, 50]);
    this.#reusesAddresses = chance(random, 50);
    this.#addressPrefix = name === 'clone' ? 'clone-' : '';
    this.site = new EmbeddedTopology(context, name);
    this.history = new HistoryChecks(cluster, this.site.hosts);
    this.checks = new FleetChecks(context, this.options, this.site.hosts);
    this.#poll();
  }

  /** The replicas that are not away, oldest first. */
  get replicas(): Replica[] {
    return this.site.hosts.filter(({ isAway }) => !isAway);
  }

  get voters(): Replica[] {
    return this.checks.votersAmong(this.replicas);
  }

  get spares(): Replica[] {
    const { voters } = this;
    return this.replicas.filter((replica) => !voters.includes(replica));
  }

  resolve(): readonly string[] {
    return this.listed().map(({ name }) => name);
  }

  /** Returns an address that no replica has, and that is not one of `reserved`. */
  freeAddress(reserved: readonly string[] = []): string {
    const used = this.usedAddresses;
    const free = used.filter((one) => !this.site.hosts.some(({ name }) => name === one) && !reserved.includes(one));
    if (this.#reusesAddresses && free.length > 0) return pick(this.random, free);
    // Names sort in no relation to their age.
    used.push(`${this.#addressPrefix}${'mzafrc'[used.length % 6]}${used.length + 1}`);
    return used.at(-1)!;
  }

  /**
   * Creates a replica, which starts once its image has been pulled. By default it has a new address
   * and an empty disk, in the zone with the fewest replicas.
   */
  create({ isStale = this.isStale, ...spec }: Partial<ReplicaSpec> & { isStale?: boolean } = {}, pullMs = 0): Replica {
    const { address = this.freeAddress(), volume = new Volume(), zone = this.#emptiestZone() } = spec;
    const defaults = { cluster: this.options, processCount: chance(this.random, this.#sharedPercent) ? 2 : 1 };
    const replica = new Replica(this, { ...defaults, ...spec, address, volume, zone });
    replica.isStopped = pullMs > 0;
    if (pullMs > 0) this.cluster.scheduler.after(pullMs, () => replica.resume());
    replica.isStale = isStale;
    this.checks.created(replica);
    this.history.created(replica);
    this.site.add(replica);
    this.#exposeMembers();
    this.context.injector.refresh();
    return replica;
  }

  /** Terminates a replica, and keeps its disk. */
  async stop(replica: Replica, code: Partial<ShutdownCode> = {}): Promise<void> {
    this.cluster.trace.addFault(`${replica.name} gets SIGTERM`);
    await replica.terminate({ ...this.code, ...code });
    this.site.remove(replica);
    this.#exposeMembers();
  }

  /** Takes a snapshot of a replica's volume, whatever it is doing. A random earlier one may expire. */
  async snapshot({ spec: { volume }, openedMs }: Replica): Promise<void> {
    if (volume.defect !== undefined) return;
    const { snapshots, random, cluster } = this;
    const forkCount = cluster.network.isForked ? undefined : cluster.network.forkCount;
    if (snapshots.length >= snapshotsMax) snapshots.splice(random.below(snapshots.length), 1);
    const isFormed = this.checks.isFormed && openedMs !== undefined;
    snapshots.push({ of: volume, copy: await volume.clone(), forkCount, isFormed });
  }

  /** Terminates a replica, and deletes its disk. */
  async destroy(replica: Replica, code?: Partial<ShutdownCode>): Promise<void> {
    await this.stop(replica, code);
    this.discard(replica);
  }

  /** Takes a replica away for good, with its disk and without warning. */
  discard(replica: Replica): void {
    this.cluster.trace.addFault(`the disk of ${replica.name} is deleted`);
    this.checks.deleted(replica);
    this.cluster.spawn(this.history.destroyed(replica.spec.volume));
    this.site.remove(replica);
    this.#exposeMembers();
  }

  /** Discards a replica on which `leave()` has resolved, at the latest when that handle closes. Until then, it is a client. */
  async left(replica: Replica, isClosing: () => boolean): Promise<void> {
    const { scheduler, injector, tally } = this.context;
    const exitMs = scheduler.nowMs + (chance(this.random, 50) ? 0 : logUniform(this.random, 100, 4_000));
    tally('replicas that left');
    do {
      this.checks.left(replica);
      await scheduler.sleep(Math.min(pollMs, exitMs - scheduler.nowMs));
    } while (scheduler.nowMs < exitMs && !isClosing());
    if (!replica.isRemoved) this.discard(replica);
    injector.recovering();
  }

  /** Turns off the hosts of `lost`, or cuts them off from `others`, by default also from future ones. Returns the repair. */
  takeAway(lost: readonly Replica[], how: 'lose power' | 'are cut off', others?: readonly Replica[]): () => void {
    const { cluster, injector, trace } = this.context;
    const hostsOf = (replicas: readonly Replica[]) => replicas.map(({ sim }) => sim);
    trace.addFault(`${namesOf(lost)} ${how}${others === undefined ? '' : ` from ${namesOf(others)}`}`);
    for (const replica of lost) replica.isAway = true;
    for (const replica of how === 'lose power' ? lost : []) {
      replica.losePower();
      replica.suspend();
    }
    const cut = (): void => cluster.network.partition(hostsOf(lost), hostsOf(others ?? this.site.hosts));
    const reconnect = how === 'are cut off' ? injector.keep(cut) : undefined;
    return () => {
      trace.addFault(`the outage of ${namesOf(lost)} ends`);
      reconnect?.();
      for (const replica of lost) replica.isAway = false;
      for (const replica of lost) replica.resume();
      injector.recovering(hostsOf(lost));
    };
  }

  /**
   * Resolves once `missing` returns undefined. The time limit starts when the random faults end. By
   * default it allows for moving one seat, during which a new leader can restart the grace period.
   */
  async waitFor(
    missing: () => string | undefined,
    limitMs: number = 2 * this.options.voterGraceMs + serviceMsMax,
  ): Promise<void> {
    const { cluster, injector } = this.context;
    await cluster.waitFor(() => (injector.isInjecting ? missing() : undefined), Number.POSITIVE_INFINITY);
    await cluster.waitFor(missing, Math.max(limitMs, this.isHealthy ? 0 : afterFaultsMsMax) + this.snapshotMs);
  }

  /** The time that a new voter waits for its snapshot, which some seeds send very slowly. */
  get snapshotMs(): number {
    const { cluster } = this;
    const { snapshotBytesPerSecond } = cluster.config;
    const sizeBytes = Math.max(
      0,
      ...cluster.members.map(({ serving }) => serving?.state.backend.sizeInUseBytes() ?? 0),
    );
    return snapshotBytesPerSecond > 0 ? Math.ceil((1_000 * sizeBytes) / snapshotBytesPerSecond) : 0;
  }

  /** Resolves when all of `replicas` that still exist are ready at the same time. */
  ready(replicas: readonly Replica[]): Promise<void> {
    return this.waitFor(() => replicas.find(({ db, isRemoved }) => !db && !isRemoved)?.name.concat(' to become ready'));
  }

  /** Requires that each replica completes a write, and that its watch from the previous check delivers all of them. */
  expectService(when: string): Promise<void> {
    this.#service ??= new ServiceCheck(this.cluster, (missing) => this.waitFor(missing, serviceMsMax));
    const apps = this.replicas.flatMap(({ apps }) => apps);
    return this.#service.expect(apps, when);
  }

  /** Cancels the watches of {@link expectService}. */
  cancelWatches(): void {
    this.#service?.close();
    this.#service = undefined;
  }

  #emptiestZone(): string | undefined {
    const sizeOf = (zone: string): number => this.site.hosts.filter(({ spec }) => spec.zone === zone).length;
    return shuffled(this.random, this.zones).sort((a, b) => sizeOf(a) - sizeOf(b))[0];
  }

  #poll(): void {
    this.cluster.scheduler.after(pollMs, () => this.#poll());
    this.checks.poll(pollMs);
    for (const replica of this.site.hosts) if (replica.isLeaving) replica.leave();
    this.#exposeMembers();
  }

  #exposeMembers(): void {
    const { hosts } = this.site;
    const seated = this.isDisturbed ? [] : hosts.filter((replica) => this.checks.memberOn(replica) !== undefined);
    this.cluster.members.splice(
      0,
      Number.POSITIVE_INFINITY,
      ...(seated.length > 0 ? seated : hosts).map(({ sim }) => sim),
    );
  }
}
