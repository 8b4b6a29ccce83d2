/** Parses and formats the addresses of peers, without resolving them. */
import { hostname } from 'node:os';

export interface PeerAddress {
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
}

const defaultPort = 2380;
const anyAddress = /^(?:0\.0\.0\.0|::|)$/;

/**
 * Returns the URLs to advertise for the listen URLs `urls`, replacing wildcard addresses with the
 * host name.
 */
export function reachableUrls(urls: readonly string[], ownHost: string = hostname()): string[] {
  return urls.map((url) => {
    const peer = parsePeerAddress(url, 'http');
    return anyAddress.test(peer.host) ? urlOf({ ...peer, host: ownHost }) : url;
  });
}

/** Parses `host`, `host:port` or a URL. Throws TypeError for anything else. */
export function parsePeerAddress(address: string, defaultScheme: string): PeerAddress {
  const [, scheme = defaultScheme, bracketed, plain = '', port] =
    /^(?:(https?):\/\/)?(?:\[([0-9A-Fa-f:.%]+)\]|([^[\]/:@?#\s]*))(?::(\d{1,5}))?\/?$/.exec(address) ?? [];
  const host = bracketed ?? plain;
  if (address === '' || (host === '' && port === undefined) || Number(port) > 65_535) {
    throw new TypeError(`${JSON.stringify(address)} is not a valid address: use host, host:port or http://host:port`);
  }
  return { scheme, host, port: port === undefined ? defaultPort : Number(port) };
}

export function urlOf({ scheme, host, port }: PeerAddress): string {
  return `${scheme}://${host.includes(':') ? `[${host}]` : host}:${port}`;
}
