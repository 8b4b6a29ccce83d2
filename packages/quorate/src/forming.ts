/** Options of members that find their cluster by themselves, named as kvd's flags are. */
import { hostname } from 'node:os';
import type { OptionTable } from '@quorate/client/internal';
import { peerFinder, reachableUrls } from '@quorate/runtime';
import type { FormingSettings, Runtime } from '@quorate/server';
import type { ClusterOptions, OpenOptions } from './options.ts';

/** How a member finds its cluster, and comes back to it. */
export interface DiscoveryOptions {
  /**
   * Where to find the other members, instead of `members`: host names or addresses, with a port
   * other than 2380 behind a colon. One name may have the addresses of all members. Needs
   * `listenPeerUrls`.
   */
  readonly join?: readonly string[];
  /**
   * Form a new cluster once this many members have found each other. Without it, a member only
   * joins a cluster that runs.
   */
  readonly bootstrapExpect?: number;
  /**
   * When this member has lost its data, let it take its former place in the cluster: as a learner,
   * which becomes a voter once it is up to date. Default false.
   */
  readonly rejoinAfterDataLoss?: boolean;
  /**
   * Make this member a voter as soon as it is up to date, if it was added as a learner. Default
   * false.
   */
  readonly autoPromote?: boolean;
  /**
   * Where the others reach a member with `join`. Default: `listenPeerUrls`, with the name of this
   * machine in place of 0.0.0.0.
   */
  readonly initialAdvertisePeerUrls?: readonly string[];
}

export const formingNames: OptionTable<DiscoveryOptions> = {
  join: true,
  bootstrapExpect: 'number',
  rejoinAfterDataLoss: 'flag',
  autoPromote: 'flag',
  initialAdvertisePeerUrls: true,
};

/** Throws TypeError for options that contradict each other, or lack another one. */
export function checkForming(place: ClusterOptions): void {
  const { members, join, bootstrapExpect = 0, listenPeerUrls = [], initialAdvertisePeerUrls, state } = place;
  if (join === undefined) {
    if (members === undefined) throw new TypeError('cluster needs members, or join to find them');
    if (bootstrapExpect !== 0) throw new TypeError('cluster.bootstrapExpect needs cluster.join, to find the members');
    if (initialAdvertisePeerUrls !== undefined)
      throw new TypeError('cluster.initialAdvertisePeerUrls has no effect without cluster.join: members has the URLs');
    return;
  }
  if (members !== undefined) throw new TypeError('cluster.members and cluster.join exclude each other');
  if (!Array.isArray(join) || join.length === 0) throw new TypeError('cluster.join must be a list of addresses');
  peerFinder(join, 'http');
  if (!Number.isSafeInteger(bootstrapExpect) || bootstrapExpect < 0)
    throw new TypeError('cluster.bootstrapExpect must be a number of members');
  if (listenPeerUrls.length === 0) throw new TypeError('cluster.join needs cluster.listenPeerUrls');
  if (state === 'existing' && bootstrapExpect !== 0)
    throw new TypeError("cluster.bootstrapExpect is for a new cluster, cluster.state 'existing' for one that runs");
}

/** The options with this member in the place of `members` when it has to find the others. */
export function withOwnMember<Options extends OpenOptions>(options: Options): Options {
  const { cluster } = options;
  if (cluster?.join === undefined) return options;
  const { name = hostname() } = options;
  const { listenPeerUrls = [], initialAdvertisePeerUrls = reachableUrls(listenPeerUrls) } = cluster;
  return { ...options, name, cluster: { ...cluster, members: { [name]: initialAdvertisePeerUrls } } };
}

/** Undefined: the member starts with `members` alone. */
export function formingOf(cluster: ClusterOptions | undefined): FormingSettings | undefined {
  const { join, members = {}, bootstrapExpect = 0, rejoinAfterDataLoss: rejoins = false, state } = cluster ?? {};
  if (join !== undefined) return { expected: bootstrapExpect, rejoins };
  if (!rejoins) return undefined;
  return { expected: state === 'existing' ? 0 : Object.keys(members).length, rejoins, isStatic: true };
}

/** Where the other members may be found. */
export function findPeersOf(cluster: ClusterOptions | undefined): Runtime['findPeers'] {
  const { join, members = {}, listenPeerUrls = [] } = cluster ?? {};
  if (formingOf(cluster) === undefined) return undefined;
  if (join !== undefined) return peerFinder(join, listenPeerUrls[0]?.startsWith('https:') === true ? 'https' : 'http');
  return () => Promise.resolve(Object.values(members).flat());
}
