/** Crashes and missing data directories while a cluster bootstraps. */
import { computeClusterId, memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';
import { SimMember } from './cluster/sim-member.ts';

const limitMs = 30_000;

/** Three members without data, not yet started. */
function bootstrappingCluster(seed: number, isStatic = false) {
  const cluster = new SimCluster({ seed, size: 3, config: memberDefaults });
  const { scheduler, random, network, trace, truth, members } = cluster;
  const urls = members.map(({ url }) => url);
  const findPeers = (): Promise<readonly string[]> => Promise.resolve(urls);
  const machine = ({ config }: SimMember): SimMember => {
    const initialCluster = config.initialCluster.filter(({ name }) => name === config.name);
    const discovery = { expected: 3, rejoins: true, isStatic };
    const own = { ...config, initialCluster, discovery };
    return new SimMember({ config: own, scheduler, random, network, trace, truth, findPeers });
  };
  members.splice(0, 3, ...members.map(machine));
  return { cluster, machine };
}

/** Runs until `isDone`. The `held` members agree, but crash before they write a WAL. */
async function holdBack(cluster: SimCluster, held: readonly SimMember[], isDone: () => boolean): Promise<void> {
  const step = (): boolean => {
    for (const member of held.filter(({ alive }) => !alive)) {
      member.start();
      member.arm('bootstrapBeforeWal', 1);
    }
    return isDone();
  };
  await cluster.runUntil('one member bootstrapped', step, limitMs);
  for (const member of held) {
    member.crash('process');
    member.disarm();
  }
}

test.each([1, 2, 3])(
  'an initial member that was left out of the bootstrap does not lead a second cluster when its data returns (seed %i)',
  async (seed) => {
    const { cluster, machine } = bootstrappingCluster(seed);
    const [first, initialMember, undecided] = cluster.members as [SimMember, SimMember, SimMember];
    first.start();
    first.arm('bootstrapAfterWal', 1);
    await holdBack(cluster, [initialMember, undecided], () => !first.alive);
    initialMember.start();
    await holdBack(cluster, [machine(first), undecided], () => initialMember.running !== undefined);
    // The undecided member now sees only the initial member of the former cluster.
    cluster.network.partition([initialMember], [first, undecided]);
    undecided.start();
    first.start();
    await cluster.run(limitMs);
    expect(first.running?.leadership.leader).toBe(0n);
    cluster.network.clearLinks();
    const isCaughtUp = (): boolean => {
      const leader = cluster.leader()?.running;
      return leader !== undefined && undecided.running?.appliedIndex === leader.appliedIndex;
    };
    await cluster.runUntil('the undecided member follows', isCaughtUp, limitMs);
    const lists = [initialMember, undecided].map(({ running }) => running!.state.members.records());
    expect(lists[0]).toHaveLength(3);
    expect(lists[1]).toEqual(lists[0]);
  },
);

/** Restarts crashed members until the cluster converges, and returns their distinct cluster IDs. */
async function clusterIdsOnceConverged(cluster: SimCluster): Promise<bigint[]> {
  const isConverged = (): boolean => {
    cluster.start();
    return cluster.converged();
  };
  await cluster.runUntil('the cluster converged', isConverged, limitMs);
  return [...new Set(cluster.members.map(({ running }) => running!.identity.clusterId))];
}

test.each(['bootstrapBeforeWal', 'walAfterDirectorySync', 'bootstrapAfterWal', 'bootstrapAfterBackend'] as const)(
  'a power loss at %s leaves the initial members with one cluster ID that no other bootstrap has',
  async (point) => {
    const ids: bigint[] = [];
    for (const crashCount of [1, 2, 3]) {
      const { cluster } = bootstrappingCluster(crashCount);
      cluster.start();
      const victims = cluster.members.slice(-crashCount);
      for (const victim of victims) victim.arm(point, 1, 'power');
      const own = await clusterIdsOnceConverged(cluster);
      expect(own).toHaveLength(1);
      expect(victims.map((victim) => victim.crashCount)).toEqual(Array(crashCount).fill(1));
      ids.push(...own);
      if (crashCount === 3) ids.push(computeClusterId(cluster.ids));
    }
    expect(new Set(ids).size).toBe(4);
  },
);

test("a static initial cluster keeps etcd's cluster ID with --rejoin-after-data-loss", async () => {
  const { cluster } = bootstrappingCluster(1, true);
  expect(await clusterIdsOnceConverged(cluster)).toEqual([computeClusterId(cluster.ids)]);
});
