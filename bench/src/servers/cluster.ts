/** Runs a kvd or etcd cluster under test. */
import { rmSync } from 'node:fs';
import { killServers, type Usage, waitFor } from '@quorate/test/launcher';
import { type ClusterOptions, type Member, membersOf } from './member.ts';

const leaderWithinMs = 60_000;

export class Cluster {
  readonly options: ClusterOptions;
  /** The members in the order of their names. */
  readonly members: readonly Member[];
  /** The members, starting with the one that was the leader after startup. */
  #leaderFirst: readonly Member[] = [];

  private constructor(options: ClusterOptions) {
    this.options = options;
    this.members = membersOf(options);
  }

  /** Empties the directory, starts all members, and waits until they are healthy. */
  static async start(options: ClusterOptions): Promise<Cluster> {
    rmSync(options.directory, { recursive: true, force: true });
    const cluster = new Cluster(options);
    try {
      await Promise.all(cluster.members.map((member) => member.start()));
      const leader = await cluster.leader();
      cluster.#leaderFirst = [leader, ...cluster.members.filter((member) => member !== leader)];
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  /** Client endpoints, leader first. */
  get endpoints(): string[] {
    return this.#leaderFirst.map(({ endpoint }) => endpoint);
  }

  /** Process ids, leader first. */
  get pids(): number[] {
    return this.#leaderFirst.map(({ pid }) => pid);
  }

  /** Waits for a leader, and returns it. */
  async leader(): Promise<Member> {
    if (this.members.length === 1) return this.members[0]!;
    return waitFor('a leader', leaderWithinMs, async () => {
      const metrics = await Promise.all(this.members.map((member) => member.metrics()));
      return this.members.find((_, i) => /^etcd_server_is_leader 1$/m.test(metrics[i]!));
    });
  }

  /** Returns the sum over all members. */
  usage(): Usage {
    const usages = this.members.map((member) => member.usage());
    const sum = (field: keyof Usage): number => usages.reduce((total, usage) => total + usage[field], 0);
    return { cpuSeconds: sum('cpuSeconds'), residentBytes: sum('residentBytes') };
  }

  /** Returns the report of the probe in each of the first `count` members, leader first. Empty for etcd. */
  queryProbes<Report>(count: number = this.members.length): Promise<Report[]> {
    const probed = this.options.kind === 'kvd' ? this.#leaderFirst.slice(0, count) : [];
    return Promise.all(probed.map((member) => member.queryProbe<Report>()));
  }

  suspend(): void {
    for (const member of this.members) member.suspend();
  }

  resume(): void {
    for (const member of this.members) member.resume();
  }

  stop(): Promise<void> {
    return killServers(this.members);
  }
}

/** Runs `measure` on a new cluster, and then stops the cluster and deletes its directory. */
export async function withCluster<Result>(
  options: ClusterOptions,
  measure: (cluster: Cluster) => Promise<Result>,
): Promise<Result> {
  const cluster = await Cluster.start(options);
  try {
    return await measure(cluster);
  } finally {
    await cluster.stop();
    rmSync(options.directory, { recursive: true, force: true });
  }
}
