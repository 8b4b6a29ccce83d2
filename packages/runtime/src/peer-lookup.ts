/**
 * Resolves `--join` addresses (`host`, `host:port` or a URL) to the current peer URLs. A name
 * with several addresses, such as a Kubernetes headless service, represents several members.
 */
import { hostname } from 'node:os';
import { HostNames } from '@quorate/rpc';

/** Resolves a host name to its addresses, and rejects if it has none. */
export type HostLookup = (host: string) => Promise<readonly string[]>;

interface PeerAddress {
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
}

const defaultPort = 2380;
const anyAddress = /^(?:0\.0\.0\.0|::|)$/;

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
  const peers = addresses.map((address) => parseAddress(address, scheme));
  return async () => (await Promise.all(peers.map((peer) => urlsOf(peer, lookup)))).flat();
}

/**
 * Returns the URLs to advertise for the listen URLs `urls`, replacing wildcard addresses with the
 * host name.
 */
export function reachableUrls(urls: readonly string[], ownHost: string = hostname()): string[] {
  return urls.map((url) => {
    const peer = parseAddress(url, 'http');
    return anyAddress.test(peer.host) ? textOf({ ...peer, host: ownHost }) : url;
  });
}

function parseAddress(address: string, defaultScheme: string): PeerAddress {
  const [, scheme = defaultScheme, bracketed, plain = '', port] =
    /^(?:(https?):\/\/)?(?:\[([0-9A-Fa-f:.%]+)\]|([^[\]/:@?#\s]*))(?::(\d{1,5}))?\/?$/.exec(address) ?? [];
  const host = bracketed ?? plain;
  if (address === '' || (host === '' && port === undefined) || Number(port) > 65_535) {
    throw new TypeError(`${JSON.stringify(address)} is not a valid address: use host, host:port or http://host:port`);
  }
  return { scheme, host, port: port === undefined ? defaultPort : Number(port) };
}

/** Keeps a name that does not resolve, because it may still belong to a member. */
async function urlsOf(peer: PeerAddress, lookup: HostLookup): Promise<string[]> {
  const found = await lookup(peer.host).catch(() => []);
  const hosts = found.length > 1 ? [...new Set(found)] : [peer.host];
  return hosts.map((host) => textOf({ ...peer, host }));
}

function textOf({ scheme, host, port }: PeerAddress): string {
  return `${scheme}://${host.includes(':') ? `[${host}]` : host}:${port}`;
}
