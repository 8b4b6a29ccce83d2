/** Parses and validates `--initial-cluster`. */
import type { InitialMember, MemberConfig } from '@quorate/server';
import { ConfigError } from './config-error.ts';
import { FlagValueError, listParts } from './flags/go-values.ts';
import { compareText, parseUrl, parseUrls } from './flags/urls.ts';

/** Resolves a host name to its addresses. Rejects if it has none. */
export type ResolveHost = (host: string) => Promise<readonly string[]>;

/**
 * Parses `a=http://…,b=http://…`. A repeated name gives a member several URLs. Throws ConfigError.
 */
export function parseInitialCluster(text: string): readonly InitialMember[] {
  const urlsOf = new Map<string, string[]>();
  for (const part of listParts(text)) {
    const equals = part.indexOf('=');
    const name = equals === -1 ? part : part.slice(0, equals).trim();
    const url = equals === -1 ? '' : part.slice(equals + 1);
    urlsOf.set(name, [...(urlsOf.get(name) ?? []), url]);
  }
  try {
    return [...urlsOf].map(([name, urls]) => ({
      name,
      peerUrls: urls.includes('') ? [parseUrl('').text] : parseUrls(urls.join(',')).map((url) => url.text),
    }));
  } catch (error) {
    if (error instanceof FlagValueError) {
      throw new ConfigError(`error setting up initial cluster: ${error.message}`, 'initialCluster');
    }
    throw error;
  }
}

/**
 * Validates `--initial-cluster` as etcd does before starting a member without data. The list must
 * contain this member and no duplicate URLs and, for a new cluster, must match the advertised peer
 * URLs. Throws ConfigError.
 */
export async function checkInitialCluster(
  config: { readonly member: MemberConfig; readonly advertisePeerUrls: readonly string[] },
  resolve: ResolveHost,
): Promise<void> {
  const { name, initialCluster, initialClusterState } = config.member;
  const own = initialCluster.find((member) => member.name === name);
  if (own === undefined) {
    throw new ConfigError(`couldn't find local name "${name}" in the initial cluster configuration`);
  }
  // A joining member's URLs are already registered with the cluster.
  if (initialClusterState === 'new') await checkAdvertised(name, config.advertisePeerUrls, own.peerUrls, resolve);
  const all = initialCluster.flatMap((member) => member.peerUrls);
  if (new Set(all).size !== all.length) {
    const pairs = initialCluster.flatMap((member) => member.peerUrls.map((url) => `${member.name}=${url}`));
    throw new ConfigError(`initial cluster ${pairs.sort(compareText).join(',')} has duplicate url`);
  }
}

async function checkAdvertised(
  name: string,
  advertised: readonly string[],
  initial: readonly string[],
  resolve: ResolveHost,
): Promise<void> {
  const missing = initial.filter((url) => !advertised.includes(url));
  const extra = advertised.filter((url) => !initial.includes(url));
  if (missing.length === 0 && extra.length === 0) return;
  const resolvedAdvertised = await resolveAll(advertised, resolve);
  const resolvedInitial = await resolveAll(initial, resolve);
  if (resolvedAdvertised === resolvedInitial) return;
  if (missing.length > 0) {
    const names = missing.map((url) => `${name}=${url}`).join(',');
    throw new ConfigError(
      `--initial-cluster has ${names} but missing from --initial-advertise-peer-urls=${advertised.join(',')} ` +
        `(resolved urls: ${resolvedAdvertised} != ${resolvedInitial})`,
    );
  }
  const pairs = advertised.map((url) => `${name}=${url}`).join(',');
  throw new ConfigError(
    `--initial-advertise-peer-urls has ${extra.join(',')} but missing from --initial-cluster=${pairs}`,
  );
}

/**
 * Returns the URLs with resolved hosts, as a sorted string for comparison and error messages. Hosts
 * that do not resolve are left unchanged.
 */
async function resolveAll(urls: readonly string[], resolve: ResolveHost): Promise<string> {
  const resolved = await Promise.all(
    urls.map(async (text) => {
      const { scheme, host, port } = parseUrl(text);
      const addresses = await resolve(host).catch(() => [host]);
      return `${scheme}://${[...addresses].sort(compareText)[0] ?? host}:${port}`;
    }),
  );
  return resolved
    .sort(compareText)
    .map((url) => `"${url}"`)
    .join(' ');
}
