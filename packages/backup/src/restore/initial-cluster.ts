/**
 * Parses the initial members of a restored cluster from `--initial-cluster`, with the same
 * validation as etcd.
 */

import { KvError } from '@quorate/proto';
import { type InitialMember, StartError, sortedPeerUrls } from '@quorate/server';

export interface BootstrapMember extends InitialMember {
  /** Defaults to false. */
  readonly isLearner?: boolean;
}

/** The cluster, and the member within it, that a new data directory is for. */
export interface InitialCluster {
  readonly name: string;
  /** All members, including the local one. */
  readonly members: readonly BootstrapMember[];
}

/** Unparsed flags that describe the new cluster. */
export interface InitialClusterFlags {
  /** `--name` */
  readonly name: string;
  /** `--initial-cluster` */
  readonly initialCluster: string;
  /** `--initial-advertise-peer-urls` */
  readonly advertisePeerUrls: string;
}

/** Returns all initial members. Throws StartError if the flags are invalid or inconsistent. */
export function initialMembers(flags: InitialClusterFlags): readonly InitialMember[] {
  const members = parseMembers(flags.initialCluster);
  const own = members.find(({ name }) => name === flags.name);
  if (own === undefined) {
    throw new StartError(`couldn't find local name "${flags.name}" in the initial cluster configuration`);
  }
  const urls = members.flatMap(({ peerUrls }) => peerUrls);
  if (new Set(urls).size !== urls.length)
    throw new StartError(`initial cluster ${flags.initialCluster} has duplicate url`);
  const advertised = parseUrls(flags.advertisePeerUrls, '--initial-advertise-peer-urls').join(',');
  if (advertised !== own.peerUrls.join(',')) {
    const named = own.peerUrls.map((url) => `${own.name}=${url}`).join(',');
    throw new StartError(`--initial-cluster has ${named} but --initial-advertise-peer-urls=${advertised}`);
  }
  return members;
}

/** Parses `name=url` pairs. A repeated name gives that member several URLs. */
export function parseMembers(text: string): InitialMember[] {
  const urlsOf = new Map<string, string[]>();
  for (const part of text.split(',')) {
    const [, name, url] = /^([^=]*)=(.*)$/.exec(part) ?? [];
    if (name === undefined || url === undefined) {
      throw new StartError(`--initial-cluster must be a comma-separated list of name=http://host:port, not "${text}"`);
    }
    urlsOf.set(name.trim(), [...(urlsOf.get(name.trim()) ?? []), url]);
  }
  return [...urlsOf].map(([name, urls]) => ({ name, peerUrls: parseUrls(urls.join(','), '--initial-cluster') }));
}

/** Returns the URLs sorted and deduplicated, the form from which member IDs are computed. */
function parseUrls(text: string, flag: string): string[] {
  try {
    return sortedPeerUrls([...new Set(text.split(',').map((url) => url.trim()))]);
  } catch (error) {
    if (error instanceof KvError)
      throw new StartError(`${flag}: "${text}" is not a list of URLs like http://host:port`);
    throw error;
  }
}
