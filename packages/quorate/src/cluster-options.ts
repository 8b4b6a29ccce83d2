/** The `cluster` options of `open`: membership and peer discovery, named after kvd's flags. */
import { hostname } from 'node:os';
import type { OptionTable } from '@quorate/client/internal';
import { peerFinder, reachableUrls } from '@quorate/runtime';
import type { DiscoverySettings, Runtime } from '@quorate/server';
import { type PeerTlsOptions, peerTlsNames } from './ports.ts';

/** Options for discovering, bootstrapping and rejoining a cluster. */
export interface DiscoveryOptions {
  /**
   * Host names or addresses at which to discover the other members, instead of listing them in
   * `members`. Append `:port` if it is not 2380. One DNS name may resolve to all members. Requires
   * `listenPeerUrls`.
   */
  readonly join?: readonly string[];
  /**
   * Bootstraps a new cluster once this many members have discovered each other. If omitted, the
   * member only joins a running cluster.
   */
  readonly bootstrapExpect?: number;
  /**
   * Lets this member rejoin its cluster after losing its data. It returns as a learner, and becomes
   * a voter once it has caught up. Default: false.
   */
  readonly rejoinAfterDataLoss?: boolean;
  /**
   * Promotes this member to a voter once it has caught up, if it was added as a learner. Default:
   * false.
   */
  readonly autoPromote?: boolean;
  /**
   * Peer URLs that a member with `join` advertises. Default: `listenPeerUrls`, with the host name
   * in place of 0.0.0.0.
   */
  readonly initialAdvertisePeerUrls?: readonly string[];
}

/** Options for a member of a multi-member cluster. */
export interface ClusterOptions extends PeerTlsOptions, DiscoveryOptions {
  /**
   * Peer URLs (`http://host:port` or `https://host:port`) of all initial members by name, including
   * this one. Used only when the member has no data yet. Use `join` for discovery instead.
   */
  readonly members?: Readonly<Record<string, string | readonly string[]>>;
  /** URLs on which to listen for peers. Default: this member's URLs in `members`. */
  readonly listenPeerUrls?: readonly string[];
  /**
   * `existing` joins a running cluster to which this member has been added (etcd
   * --initial-cluster-state). Default: `new`.
   */
  readonly state?: 'new' | 'existing';
  /**
   * Token from which the cluster and member ids are derived (etcd --initial-cluster-token).
   * Default: `etcd-cluster`.
   */
  readonly token?: string;
  /**
   * File with the shared secret that authenticates members to each other (kvd --peer-secret-file).
   * By default, anyone who can reach `listenPeerUrls` can read and write all data.
   */
  readonly peerSecretFile?: string;
  /**
   * Set to false while rolling out the secret to all members (kvd --peer-secret-required). Default:
   * true.
   */
  readonly peerSecretRequired?: boolean;
}

const discoveryNames: OptionTable<DiscoveryOptions> = {
  join: true,
  bootstrapExpect: 'number',
  rejoinAfterDataLoss: 'flag',
  autoPromote: 'flag',
  initialAdvertisePeerUrls: true,
};

export const clusterNames: OptionTable<ClusterOptions> = {
  members: true,
  listenPeerUrls: true,
  state: true,
  token: true,
  peerSecretFile: true,
  peerSecretRequired: 'flag',
  ...peerTlsNames,
  ...discoveryNames,
};

/** Throws TypeError for conflicting or incomplete discovery options. */
export function checkDiscovery(cluster: ClusterOptions): void {
  const { members, join, bootstrapExpect = 0, listenPeerUrls = [], initialAdvertisePeerUrls, state } = cluster;
  if (join === undefined) {
    if (members === undefined) throw new TypeError('cluster needs members, or join to find them');
    if (bootstrapExpect !== 0) throw new TypeError('cluster.bootstrapExpect needs cluster.join, to find the members');
    if (initialAdvertisePeerUrls !== undefined)
      throw new TypeError(
        'cluster.initialAdvertisePeerUrls has no effect without cluster.join: the URLs come from cluster.members',
      );
    return;
  }
  if (members !== undefined) throw new TypeError('cluster.members and cluster.join are mutually exclusive');
  if (!Array.isArray(join) || join.length === 0) throw new TypeError('cluster.join must be a list of addresses');
  peerFinder(join, 'http');
  if (!Number.isSafeInteger(bootstrapExpect) || bootstrapExpect < 0)
    throw new TypeError('cluster.bootstrapExpect must be a number of members');
  if (listenPeerUrls.length === 0) throw new TypeError('cluster.join needs cluster.listenPeerUrls');
  if (state === 'existing' && bootstrapExpect !== 0)
    throw new TypeError(
      "cluster.bootstrapExpect is for a new cluster, and cannot be combined with cluster.state 'existing'",
    );
}

/** With `join`, returns the options with `members` set to this member alone. */
export function withOwnMember<Options extends { readonly name?: string; readonly cluster?: ClusterOptions }>(
  options: Options,
): Options {
  const { cluster } = options;
  if (cluster?.join === undefined) return options;
  const { name = hostname() } = options;
  const { listenPeerUrls = [], initialAdvertisePeerUrls = reachableUrls(listenPeerUrls) } = cluster;
  return { ...options, name, cluster: { ...cluster, members: { [name]: initialAdvertisePeerUrls } } };
}

/** Returns the discovery settings, or undefined if the member starts from `members` only. */
export function discoverySettingsOf(cluster: ClusterOptions | undefined): DiscoverySettings | undefined {
  const { join, members = {}, bootstrapExpect = 0, rejoinAfterDataLoss: rejoins = false, state } = cluster ?? {};
  if (join !== undefined) return { expected: bootstrapExpect, rejoins };
  if (!rejoins) return undefined;
  return { expected: state === 'existing' ? 0 : Object.keys(members).length, rejoins, isStatic: true };
}

/** Returns the function that lists candidate peer URLs, if discovery is enabled. */
export function findPeersOf(cluster: ClusterOptions | undefined): Runtime['findPeers'] {
  const { join, members = {}, listenPeerUrls = [] } = cluster ?? {};
  if (discoverySettingsOf(cluster) === undefined) return undefined;
  if (join !== undefined) return peerFinder(join, listenPeerUrls[0]?.startsWith('https:') === true ? 'https' : 'http');
  return () => Promise.resolve(Object.values(members).flat());
}
