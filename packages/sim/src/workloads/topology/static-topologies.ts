/**
 * Applications that embed a standalone member or the members of a static cluster, with one process
 * on each data directory or several that share it.
 */
import { memberDefaults } from '@quorate/server';
import { chance } from '../../cluster/random.ts';
import type { Workload, WorkloadContext, WorkloadType } from '../workload.ts';
import { AppHost } from './app-host.ts';
import { calmOf } from './calm.ts';
import { EmbeddedTopology } from './embedded-topology.ts';
import { handleFaults, interruptWrites, stopOwner } from './handle-faults.ts';
import { TakeoverDrills } from './takeover-drills.ts';

export const embeddedTraits: Omit<WorkloadType, 'name' | 'start'> = {
  testsClient: true,
  // Members stop with their applications, so all of them are healed, and the leader may change.
  changesMembers: true,
  faults: handleFaults,
  settings: (random) => ({ exactlyOnce: chance(random, 15) ? 'off' : memberDefaults.exactlyOnce }),
};

export const embeddedTopology: WorkloadType = {
  ...embeddedTraits,
  name: 'embedded',
  sizes: [1, 1, 3, 3, 3],
  // The handle has its host's clock, and the workloads measure time with it.
  excludes: ['clock-drift', 'clock-jump'],
  start: (context) => start(context, 'embedded', false),
};

export const sharedDirectoryTopology: WorkloadType = {
  ...embeddedTraits,
  name: 'shared-directory',
  sizes: [1, 1, 1, 1, 3],
  start: (context) => start(context, 'shared-directory', true),
};

function start(context: WorkloadContext, name: string, shared: boolean): Workload {
  const { cluster, random } = context;
  const size = cluster.members.length;
  const isStandalone = size === 1 && chance(random, 70);
  const topology = new EmbeddedTopology(context, name, shared || !isStandalone);
  for (const [i, { config }] of cluster.members.entries()) {
    const members = Object.fromEntries(config.initialCluster.map((member) => [member.name, member.peerUrls]));
    const options = isStandalone ? { shared } : { shared, cluster: { members } };
    const processCount = shared ? 2 + (size === 1 ? random.below(3) : 0) : 1;
    const host = new AppHost(topology, { config, options, processCount });
    cluster.members[i] = host.sim;
    topology.add(host);
  }
  interruptWrites(context);
  // With more members, a takeover could also need an election.
  if (shared && size === 1) calmOf(cluster)?.planHandovers(() => stopOwner(cluster, random));
  const drills = shared ? new TakeoverDrills(context, topology) : undefined;
  return Object.assign(topology, { drill: async () => await drills?.run() });
}
