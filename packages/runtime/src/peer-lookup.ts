/**
 * Resolves `--join` addresses (`host`, `host:port` or a URL) to the current peer URLs. A name
 * with several addresses, such as a Kubernetes headless service, represents several members.
 */
import { HostNames } from '@quorate/rpc';
import { type PeerAddress, parsePeerAddress, urlOf } from './peer-address.ts';

/** Resolves a host name to its addresses, and rejects if it has none. */
export type HostLookup = (host: string) => Promise<readonly string[]>;

const systemLookup: HostLookup = async (host) => {
  const found = await new HostNames().addresses(host);
  // Addresses of the other IP family belong to the same members.
  return found.filter(({ family }) => family === found[0]!.family).map(({ address }) => address);
};

/**
 * Returns a function that resolves `addresses` to the current peer URLs. `scheme` is the default
 * scheme. Throws TypeError for an invalid address.
 */
export function peerFinder(
  addresses: readonly string[],
  scheme: string,
  lookup: HostLookup = systemLookup,
): () => Promise<readonly string[]> {
  const peers = addresses.map((address) => parsePeerAddress(address, scheme));
  return async () => (await Promise.all(peers.map((peer) => urlsOf(peer, lookup)))).flat();
}

/** Keeps a name that does not resolve, because it may still belong to a member. */
async function urlsOf(peer: PeerAddress, lookup: HostLookup): Promise<string[]> {
  const found = await lookup(peer.host).catch(() => []);
  const hosts = found.length > 1 ? [...new Set(found)] : [peer.host];
  return hosts.map((host) => urlOf({ ...peer, host }));
}
