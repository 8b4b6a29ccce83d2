/** Parses /etc/hosts and /etc/resolv.conf, and sorts the addresses of a host. */
import { isIP } from 'node:net';

export interface HostAddress {
  readonly address: string;
  readonly family: number;
}

export interface ResolverFile {
  /** Search domains, in order. */
  readonly search: readonly string[];
  /** The `ndots` option: a name with at least this many dots is first tried as is. */
  readonly dotsMin: number;
}

/** Returns the addresses of `name` from all matching lines of a hosts file. */
export function addressesInHosts(text: string, name: string): readonly HostAddress[] {
  const wanted = name.replace(/\.$/, '').toLowerCase();
  const found: HostAddress[] = [];
  for (const line of text.split('\n')) {
    const [address = '', ...names] = line.replace(/#.*/, '').trim().split(/\s+/);
    const family = isIP(address);
    if (family !== 0 && names.some((one) => one.toLowerCase() === wanted)) found.push({ address, family });
  }
  return found;
}

/**
 * Parses resolv.conf. As in glibc, the search list defaults to the domain of the local hostname.
 */
export function readResolverFile(text: string, ownName: string): ResolverFile {
  let search = ownName.includes('.') ? [ownName.slice(ownName.indexOf('.') + 1)] : [];
  let dotsMin = 1;
  for (const line of text.split('\n')) {
    const [keyword = '', ...values] = line
      .replace(/[#;].*/, '')
      .trim()
      .split(/\s+/);
    if (keyword === 'search' || keyword === 'domain') search = values;
    if (keyword !== 'options') continue;
    for (const value of values) dotsMin = Number(/^ndots:(\d+)$/.exec(value)?.[1] ?? dotsMin);
  }
  return { search: search.map((domain) => domain.replace(/\.$/, '')).filter((domain) => domain !== ''), dotsMin };
}

/** Returns the fully qualified names to try for `name`, in order. */
export function candidateNames(name: string, { search, dotsMin }: ResolverFile): readonly string[] {
  if (name.endsWith('.')) return [name.slice(0, -1)];
  const completed = search.map((domain) => `${name}.${domain}`);
  const isFull = name.split('.').length > dotsMin;
  return isFull ? [name, ...completed] : [...completed, name];
}

/**
 * Sorts addresses by RFC 6724 precedence: public IPv6 first if this host has it, then IPv4, then
 * other IPv6.
 */
export function sortAddresses(addresses: readonly HostAddress[], hasPublicIpv6: boolean): readonly HostAddress[] {
  const rank = ({ address, family }: HostAddress): number => {
    if (family === 4) return 1;
    return hasPublicIpv6 && !/^f[cd]/i.test(address) ? 0 : 2;
  };
  return addresses.toSorted((a, b) => rank(a) - rank(b));
}
