/**
 * Selects the proxy for an endpoint as etcd's clients do: from `HTTPS_PROXY` and `NO_PROXY`, in
 * uppercase or lowercase, and never from `http_proxy`.
 */
import { BlockList, isIP } from 'node:net';
import { unescape as percentDecode } from 'node:querystring';
import type { ProxyAddress } from '@quorate/rpc/client';
import { hideCredentials } from '../common/hide-credentials.ts';
import type { ProxyVariables } from '../common/system.ts';
import { type Endpoint, isLoopback } from './endpoint.ts';

/**
 * Returns the proxy for an endpoint, or undefined to connect directly. Throws TypeError if
 * `HTTPS_PROXY` is not an HTTP URL.
 */
export function proxyOf(endpoint: Endpoint, env: ProxyVariables): ProxyAddress | undefined {
  const text = env.HTTPS_PROXY || env.https_proxy;
  if (text === undefined || text === '' || isLoopback(endpoint)) return undefined;
  const exceptions = (env.NO_PROXY || env.no_proxy || '').split(',');
  if (exceptions.some((exception) => isExcepted(endpoint, exception.trim().toLowerCase()))) return undefined;
  const written = /^[a-z][a-z0-9+.-]*:\/\//i.test(text) ? text : `http://${text}`;
  if (!/^http:/i.test(written) || !URL.canParse(written)) {
    throw new TypeError(`HTTPS_PROXY is not http://host:port: ${JSON.stringify(hideCredentials(text))}`);
  }
  const { hostname, port, username, password } = new URL(written);
  return {
    host: hostname.replace(/^\[|\]$/g, ''),
    port: Number(port || 80),
    credentials: username === '' ? undefined : percentDecode(`${username}:${password}`),
  };
}

/**
 * Matches a `NO_PROXY` entry: `*`, an IP address, a CIDR range, or a domain including its
 * subdomains, with an optional port.
 */
function isExcepted({ host, port }: Endpoint, exception: string): boolean {
  if (exception === '*') return true;
  const [, address = '', prefixLength] = /^([0-9a-f.:]+)\/(\d+)$/.exec(exception) ?? [];
  if (prefixLength !== undefined) return isWithin(host, address, Number(prefixLength));
  const parts = /^(?:\[([^\]]+)\]|([^:]+))(?::(\d+))?$/.exec(exception);
  const name = parts?.[1] ?? parts?.[2] ?? exception;
  if (name === '' || (parts?.[3] !== undefined && Number(parts[3]) !== port)) return false;
  const domain = name.replace(/^\*?\./, '');
  const lowered = host.toLowerCase();
  return (
    lowered === name || (isIP(lowered) === 0 && (lowered === domain ? domain === name : lowered.endsWith(`.${domain}`)))
  );
}

function isWithin(host: string, network: string, prefixLength: number): boolean {
  const version = isIP(network);
  if (version === 0 || isIP(host) !== version || prefixLength > (version === 4 ? 32 : 128)) return false;
  const type = version === 4 ? 'ipv4' : 'ipv6';
  const list = new BlockList();
  list.addSubnet(network, prefixLength, type);
  return list.check(host, type);
}
