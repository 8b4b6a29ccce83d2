/**
 * Implements `--discovery-srv`, which reads the initial members from DNS SRV records. All members
 * must see the same list, so a failed lookup aborts startup. A name without records counts as an
 * empty result.
 */
import type { InitialMember } from '@quorate/server';
import { ConfigError } from './config-error.ts';
import { parseUrl } from './flags/urls.ts';
import type { ResolveHost } from './initial-cluster.ts';

interface SrvRecord {
  /** Target host name. */
  readonly name: string;
  readonly port: number;
}

/** Looks up the SRV records of a name. Rejects with node:dns errors. */
export type ResolveSrv = (name: string) => Promise<readonly SrvRecord[]>;

export interface Discovery {
  readonly domain: string;
  /** Suffix of the service name, or empty for none. */
  readonly serviceName: string;
}

interface Own {
  readonly name: string;
  readonly advertisePeerUrls: readonly string[];
}

/**
 * Returns the initial members. This member is identified by its advertised address, and the others
 * get placeholder names. Throws ConfigError.
 */
export async function discoverMembers(
  { domain, serviceName }: Discovery,
  own: Own,
  { resolveSrv, resolveHost }: { readonly resolveSrv: ResolveSrv; readonly resolveHost: ResolveHost },
): Promise<readonly InitialMember[]> {
  const urls = await discoverUrls({ domain, serviceName }, resolveSrv);
  const addresses = (text: string): Promise<readonly string[]> => addressesOf(text, resolveHost);
  const ownAddresses = new Set((await Promise.all(own.advertisePeerUrls.map(addresses))).flat());
  const isOwn = await Promise.all(
    urls.map(async (url) => (await addresses(url)).some((address) => ownAddresses.has(address))),
  );
  const ownUrls = urls.filter((_, i) => isOwn[i]);
  if (ownUrls.length === 0) {
    throw discoveryError(`cannot find local etcd member "${own.name}" in SRV records (${urls.join(',')})`);
  }
  const others = urls.filter((_, i) => !isOwn[i]).map((url) => ({ name: url, peerUrls: [url] }));
  return [{ name: own.name, peerUrls: ownUrls }, ...others];
}

/** Returns the peer URLs in the SRV records. Throws ConfigError if there are none. */
export async function discoverUrls({ domain, serviceName }: Discovery, resolveSrv: ResolveSrv): Promise<string[]> {
  const suffix = serviceName === '' ? '' : `-${serviceName}`;
  const services = { https: `_etcd-server-ssl${suffix}._tcp.${domain}`, http: `_etcd-server${suffix}._tcp.${domain}` };
  const found = await Promise.all(
    Object.entries(services).map(async ([scheme, service]) =>
      (await recordsOf(service, resolveSrv)).map(({ name, port }) => `${scheme}://${name.replace(/\.$/, '')}:${port}`),
    ),
  );
  const urls = found.flat();
  if (urls.length === 0) {
    throw discoveryError(`no DNS SRV records for ${Object.values(services).join(' and ')}`);
  }
  return urls;
}

async function recordsOf(service: string, resolveSrv: ResolveSrv): Promise<readonly SrvRecord[]> {
  try {
    return await resolveSrv(service);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ENOTFOUND' || code === 'ENODATA') return [];
    throw discoveryError(`error querying DNS SRV records for ${service}: ${message}`);
  }
}

/**
 * Resolves a URL to one URL per address. An unknown host yields none, so it never matches this
 * member.
 */
async function addressesOf(text: string, resolveHost: ResolveHost): Promise<readonly string[]> {
  const { scheme, host, port } = parseUrl(text);
  const addresses = await resolveHost(host).catch(() => []);
  return addresses.map((address) => `${scheme}://${address}:${port}`);
}

function discoveryError(problem: string): ConfigError {
  return new ConfigError(`error setting up initial cluster: ${problem}`, 'discoverySrv');
}
