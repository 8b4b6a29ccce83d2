/** Makes snapshot transfers frequent, and disturbs them. The other workloads check the effects. */
import type { Random } from '@quorate/base';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { overflowLog, snapshotFaults } from '../faults/compound-faults.ts';
import type { WorkloadType } from './workload.ts';

export const snapshotWorkload: WorkloadType = {
  name: 'snapshots',
  sizes: [3, 3, 3, 5],
  faults: snapshotFaults,
  settings: (random) => ({
    snapshotCount: logUniform(random, 2, 10),
    snapshotCatchUpEntries: logUniform(random, 1, 5),
    keptLogBytes: 0,
  }),
  start({ cluster, random }) {
    const installed = cluster.sometimes.declare('snapshots: one is installed during the faults', 15);
    cluster.network.duplicatesSnapshots = chance(random, 70);
    return {
      healed: () => installed(cluster.hits.has('snapshotAfterSwap')),
      probe: () => leaveEachBehind(cluster, random),
    };
  },
};

/** Requires that each follower can still catch up after it missed more than the log retains, and one can twice. */
async function leaveEachBehind(cluster: SimCluster, random: Random): Promise<void> {
  const { members, hits, sometimes } = cluster;
  if (members.length < 3) return;
  const neededSnapshots = sometimes.declare('snapshots: each follower that is left behind needs one', 20);
  const leader = await cluster.converge();
  const followers = members.filter((one) => one !== leader);
  const installedBefore = hits.get('snapshotAfterSwap') ?? 0;
  for (const member of [...followers, pick(random, followers)]) await leaveBehind(cluster, member);
  await cluster.converge();
  neededSnapshots((hits.get('snapshotAfterSwap') ?? 0) > installedBefore + followers.length);
}

async function leaveBehind(cluster: SimCluster, member: SimMember): Promise<void> {
  const { network, config, scheduler, trace } = cluster;
  await cluster.converge();
  // The leader retains its log for the recipient of a snapshot for up to two more seconds.
  await scheduler.sleep(2_200);
  const leader = await cluster.converge();
  if (member === leader) return;
  trace.addFault(`${member.name} misses more entries than the log of ${leader.name} retains`);
  network.disturbLink(leader.url, member.url, { isCut: true });
  await cluster.within(config.electionMs / 2, Promise.all(overflowLog(cluster, leader)));
  // The log is compacted only up to the last durable commit of the store.
  leader.serving?.state.commits.commitDurably().catch(() => {});
  await scheduler.sleep(config.electionMs / 4);
  network.clearLinks();
}
