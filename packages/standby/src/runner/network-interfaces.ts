/**
 * Lists the host's addresses, including those on interfaces without a link, which Node.js omits.
 */
import { execFileSync } from 'node:child_process';
import { networkInterfaces } from 'node:os';
import type { Interfaces } from './address-step.ts';

/** An interface in the output of `ip -json address`. */
interface PrintedInterface {
  readonly ifname: string;
  readonly flags: readonly string[];
  readonly addr_info: readonly { readonly local: string; readonly prefixlen: number; readonly deprecated?: boolean }[];
}

export function allInterfaces(): Interfaces {
  try {
    const text = execFileSync('ip', ['-json', 'address'], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
    return Object.fromEntries((JSON.parse(text) as PrintedInterface[]).map(entryOf));
  } catch {
    // `ip` is missing or does not support JSON.
    return networkInterfaces();
  }
}

function entryOf({ ifname, flags, addr_info }: PrintedInterface): [string, Interfaces[string]] {
  const internal = flags.includes('LOOPBACK');
  return [
    ifname,
    addr_info.map(({ local, prefixlen, deprecated = false }) => ({
      cidr: `${local}/${prefixlen}`,
      internal,
      deprecated,
    })),
  ];
}
