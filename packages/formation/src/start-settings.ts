/** Compares the settings that a member starts with to the cluster that its directory holds. */

import { isBootstrappedBy } from '@quorate/server';
import type { FormationConfig } from './formation-config.ts';
import { isSoleVoter, isStandalone, type Lineage } from './lineage.ts';

export type StartSettings = Pick<
  FormationConfig,
  | 'name'
  | 'initialCluster'
  | 'initialClusterState'
  | 'initialClusterToken'
  | 'discovery'
  | 'embedded'
  | 'forceNewCluster'
>;

/**
 * Whether a member can serve alone, although its settings ask for peers. These may bootstrap a
 * cluster without it, and then it must not serve.
 */
export function isUnexpectedlyAlone(own: Lineage, settings: StartSettings): boolean {
  if (!isSoleVoter(own)) return false;
  // A pending restore may have been started next to the fleet that it came from, even one with a single seat.
  if (isFleet(settings))
    return isStandalone(own) || own.isRecoveryPending === true || settings.discovery!.fleet!.voters > 1;
  return isReconfigured(own, settings) || (isStandalone(own) && settings.discovery !== undefined);
}

/** Whether the settings list other members, but not those that the cluster was created with. */
export function isReconfigured(own: Lineage, settings: StartSettings): boolean {
  return settings.initialCluster.length > 1 && !isCreatedWith(own, settings);
}

/** Whether the member runs at another address than the one that the cluster knows it by. */
export function hasMoved({ memberId, members }: Lineage, settings: StartSettings): boolean {
  const listed = members.find(({ id }) => id === memberId)?.peerUrls;
  const urls = advertisedUrlsOf(settings);
  return !settings.forceNewCluster && listed !== undefined && !listed.some((url) => urls.includes(url));
}

/** Whether the directory of a fleet's member may be a copy, whose addresses are those of the original. */
export function isMovedReplica(own: Lineage, settings: StartSettings): boolean {
  return isFleet(settings) && hasMoved(own, settings);
}

export function advertisedUrlsOf({ name, initialCluster }: StartSettings): readonly string[] {
  return initialCluster.find((member) => member.name === name)?.peerUrls ?? [];
}

export function isCreatedWith({ clusterId }: Lineage, { initialCluster, initialClusterToken }: StartSettings): boolean {
  return isBootstrappedBy(clusterId, initialCluster, initialClusterToken);
}

/** Whether the settings describe a cluster of several members that is not a fleet. */
export function isFixedCluster(settings: StartSettings): boolean {
  return !isFleet(settings) && (settings.initialCluster.length > 1 || settings.discovery !== undefined);
}

export function isFleet({ discovery }: StartSettings): boolean {
  return discovery?.fleet !== undefined;
}
