/** Makes snapshot transfers frequent, and disturbs them. The other workloads check the effects. */
import { logUniform } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { overflowLog, snapshotFaults } from '../faults/compound-faults.ts';
import type { WorkloadType } from './workload.ts';

export const snapshotWorkload: WorkloadType = {
  name: 'snapshots',
  percent: 25,
  sizes: [3, 3, 3, 5],
  faults: snapshotFaults,
  settings: (random) => ({
    snapshotCount: logUniform(random, 2, 10),
    snapshotCatchUpEntries: logUniform(random, 1, 5),
    keptLogBytes: 0,
  }),
  start({ cluster }) {
    const installed = cluster.sometimes.declare('snapshots: one is installed during the faults', 15);
    return {
      healed: () => installed(cluster.hits.has('snapshotAfterSwap')),
      probe: () => leaveEachBehind(cluster),
    };
  },
};

/** Requires that each follower can still catch up after it missed more than the log retains. */
async function leaveEachBehind(cluster: SimCluster): Promise<void> {
  const { members, network } = cluster;
  if (members.length < 3) return;
  const leader = await cluster.converge();
  // One follower must first reject a duplicate of its snapshot.
  network.duplicatesSnapshots = true;
  await leaveBehind(cluster, members.find((one) => one !== leader)!);
  await cluster.converge();
  // The leader retains its log for the recipient of a snapshot for up to two more seconds.
  await cluster.scheduler.sleep(2_200);
  network.duplicatesSnapshots = false;
  for (const member of members) await leaveBehind(cluster, member);
  await cluster.converge();
}

async function leaveBehind(cluster: SimCluster, member: SimMember): Promise<void> {
  const { network, config, trace } = cluster;
  const leader = await cluster.converge();
  if (member === leader) return;
  trace.addFault(`${member.name} misses more entries than the log of ${leader.name} retains`);
  network.disturbLink(leader.url, member.url, { isCut: true });
  await cluster.within(config.electionMs / 2, Promise.all(overflowLog(cluster, leader)));
  await cluster.scheduler.sleep(config.electionMs / 4);
  network.clearLinks();
}
