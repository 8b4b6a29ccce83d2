/** Makes members apply their whole log again, and checks that they do not describe a past state while they do. */
import { silentLogger } from '@quorate/base';
import { storeName, unknownEpoch, walDirectory } from '@quorate/server';
import { verifyWal } from '@quorate/wal';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { Volume } from '../cluster/volume.ts';
import type { FaultType } from '../faults/injector.ts';

export const replayFault: FaultType = {
  name: 'replay',
  weight: 10,
  inject({ cluster, victim, injector, forMs }) {
    const { volume, serving } = victim;
    if (serving === undefined || volume.defect !== undefined) return undefined;
    victim.crash('process');
    injector.hold({ members: [victim] }, forMs);
    const loseStore = async (): Promise<void> => {
      if ((await hasWholeLog(volume)) && !victim.alive) await volume.backends.remove(storeName);
    };
    cluster.spawn(loseStore());
    return `${victim.name} crashes, and loses its store if it can replay its log`;
  },
};

export async function hasWholeLog({ disk }: Volume): Promise<boolean> {
  return (await verifyWal({ disk, directory: walDirectory, logger: silentLogger })).snapshotIndex === 0;
}

/** Restarts the only member with `--force-new-cluster`, which starts an epoch without a fork, and bumps the revision. */
export function forceAlone(member: SimMember): void {
  if (member.serving === undefined) return;
  member.crash('process');
  Object.assign(member.config, { forceNewCluster: true });
  member.start();
  Object.assign(member.config, { forceNewCluster: false });
}

/**
 * Requires that each process of a member reports only one epoch. It checks between entries, because applying them takes
 * no virtual time, so that a peer would rarely see such a state.
 */
export function expectStableEpochs(cluster: SimCluster): void {
  const reported = new WeakMap<object, number>();
  const { onCrashPoint, network, scheduler } = cluster;
  cluster.onCrashPoint = (host, name) => {
    onCrashPoint?.(host, name);
    const endpoint = name === 'applyBeforeEntry' && network.liveEndpoints().find(({ home }) => home === host.url);
    if (!endpoint) return;
    const epoch = endpoint.handler.epoch?.() ?? unknownEpoch;
    const before = reported.get(endpoint.handler) || epoch;
    if (epoch !== before) scheduler.report(`${host.name} reports epoch ${epoch} after ${before}`);
    reported.set(endpoint.handler, epoch);
  };
}
