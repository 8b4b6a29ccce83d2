/**
 * Lets hosts bootstrap a cluster automatically, with incomplete or failing DNS, and rejoin after
 * they lose their disks. At most a minority lacks its data at any time. In the end, exactly these
 * hosts must be the voters of one cluster, and old disks must be rejected.
 *
 * A quorum, or all, of the hosts then start without their volumes. They must not bootstrap while
 * the remaining members contact them. A cluster that they do bootstrap must have a different ID and
 * must not affect the returning members.
 */
import { chance, pick, shuffled } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { BaseWorkload } from './base-workload.ts';
import type { WorkloadContext, WorkloadType } from './workload.ts';

export const discoveryWorkload: WorkloadType = {
  name: 'discovery',
  changesMembers: true,
  sizes: [3, 3, 3, 5],
  start: (context) => new Hosts(context),
};

class Hosts extends BaseWorkload {
  readonly #urls: readonly string[];
  /** Hosts with their lost disks, oldest first. */
  readonly #former: SimMember[] = [];
  readonly #returnedDisk = this.sometimes('discovery: the disk of a replaced member returns', 10);

  constructor(context: WorkloadContext) {
    super(context);
    const { members } = context.cluster;
    this.#urls = members.map(({ url }) => url);
    members.splice(0, members.length, ...members.map((member) => this.#emptyHost(member, members.length)));
    context.cluster.spawn(this.#loseDisks());
  }

  waitingFor(): string | undefined {
    return this.#areAllVoters() ? undefined : 'all hosts to be voters';
  }

  async check(): Promise<string[]> {
    const { cluster, random } = this.context;
    await this.#returnDisk();
    if (chance(random, 50)) return [];
    const violations = await (chance(random, 50) ? this.#unmountAll() : this.#unmountQuorum());
    await cluster.waitFor(() => this.waitingFor());
    return violations;
  }

  async #loseDisks(): Promise<void> {
    const { cluster, scheduler, random, faultsMs } = this.context;
    const { members } = cluster;
    // Half of the seeds lose the first disks during the bootstrap.
    let mustWait = chance(random, 50);
    for (; ; mustWait = true) {
      while (mustWait && !this.#areAllVoters()) await scheduler.sleep(100);
      // A replacement can be below the size in a cluster that has grown, or 0 to only join.
      const expected = mustWait && chance(random, 50) ? 0 : members.length;
      const slots = shuffled(random, [...members.keys()]).slice(0, 1 + random.below((members.length - 1) / 2));
      // Until the cluster exists, only a minority of disks may be lost in total.
      const again = chance(random, 30) && mustWait ? [pick(random, slots)] : [];
      for (const slot of [...slots, ...again]) {
        await scheduler.sleep(random.below(2_000));
        if (scheduler.nowMs >= faultsMs) return;
        this.#loseDisk(slot, expected);
      }
    }
  }

  #loseDisk(slot: number, expected: number): void {
    const { cluster, trace, tally } = this.context;
    const victim = cluster.members[slot]!;
    victim.crash('power');
    victim.disarm();
    trace.addFault(`${victim.name} loses its disk`);
    tally('disks lost');
    this.#former.push(victim);
    cluster.members[slot] = this.#emptyHost(victim, expected);
  }

  /** Starts a member on the most recently lost disk, alongside its replacement. */
  async #returnDisk(): Promise<void> {
    const { cluster, trace } = this.context;
    const { state } = (await cluster.converge()).running!;
    const former = this.#former.findLast(({ id }) => id !== undefined && state.members.wasRemoved(id));
    if (former === undefined) return;
    this.#returnedDisk();
    trace.addFault(`the old disk of ${former.name} returns`);
    await cluster.waitFor(() => {
      if (/permanently removed|another data directory/.test(former.startError ?? '')) return undefined;
      former.start();
      return 'the old disk to be rejected';
    });
  }

  /** All hosts start without their volumes, which then return one at a time. */
  async #unmountAll(): Promise<string[]> {
    const { cluster, scheduler, random } = this.context;
    const { clusterId } = (await cluster.converge()).running!.identity;
    const empty = this.#startWithoutVolumes(cluster.members);
    await cluster.waitFor(() => (cluster.leaderOf(empty) === undefined ? 'an empty cluster to bootstrap' : undefined));
    const isSame = empty[0]!.running!.identity.clusterId === clusterId;
    for (const [i, member] of cluster.members.entries()) {
      empty[i]!.crash('process');
      member.conditions.isDown = false;
      await scheduler.sleep(random.below(1_500));
    }
    return isSame ? ['two clusters have the same ID'] : [];
  }

  /** A quorum starts without its volumes, and its `--join` names none of the other members. */
  async #unmountQuorum(): Promise<string[]> {
    const { cluster, scheduler } = this.context;
    const quorum = cluster.members.slice(0, (cluster.members.length + 1) / 2);
    const empty = this.#startWithoutVolumes(quorum);
    await scheduler.sleep(10_000);
    const haveWaited = empty.every(({ running, alive }) => alive && running === undefined);
    for (const member of empty) member.crash('process');
    for (const member of quorum) member.conditions.isDown = false;
    return haveWaited ? [] : ['empty members did not wait while a running cluster called them'];
  }

  #startWithoutVolumes(members: readonly SimMember[]): SimMember[] {
    this.context.trace.addFault(`${members.map(({ name }) => name).join(', ')} restart without their volumes`);
    const urls = members.map(({ url }) => url);
    return members.map((member) => {
      member.crash('process');
      member.conditions.isDown = true;
      const empty = this.#emptyHost(member, members.length, () => Promise.resolve(urls));
      empty.start();
      return empty;
    });
  }

  #emptyHost({ config }: SimMember, expected: number, findPeers = () => this.#findPeers()): SimMember {
    const initialCluster = config.initialCluster.filter(({ name }) => name === config.name);
    return this.context.cluster.createMember(
      { ...config, initialCluster, discovery: { expected, rejoins: true } },
      { findPeers },
    );
  }

  /** Simulates DNS, which lists hosts late and sometimes fails. */
  #findPeers(): Promise<readonly string[]> {
    const { random } = this.context;
    if (this.isHealed) return Promise.resolve(this.#urls);
    if (chance(random, 15)) return Promise.reject(new Error('DNS lookup timed out'));
    return Promise.resolve(this.#urls.filter(() => chance(random, 85)));
  }

  /**
   * Whether every host has applied the configuration in which all are voters. Losing a disk before
   * the others have applied a promotion could cost the quorum.
   */
  #areAllVoters(): boolean {
    const { members } = this.context.cluster;
    return members.every(({ serving }) => {
      const list = serving?.state.members.list() ?? [];
      return (
        list.length === members.length &&
        list.every(({ id, isLearner }) => !isLearner && members.some((host) => host.id === id))
      );
    });
  }
}
