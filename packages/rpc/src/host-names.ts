/**
 * Resolves hostnames like getaddrinfo (/etc/hosts, search domains, DNS), but on the event loop.
 * getaddrinfo blocks a libuv thread while a DNS server is unresponsive, which stalls other lookups
 * and prevents the process from exiting. It remains the fallback for names not found otherwise,
 * because the system may have other sources.
 */
import { lookup as systemLookup } from 'node:dns';
import { Resolver } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { isIP, type LookupFunction } from 'node:net';
import { hostname, networkInterfaces, platform } from 'node:os';
import type { Clock } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import {
  addressesInHosts,
  candidateNames,
  type HostAddress,
  type ResolverFile,
  readResolverFile,
  sortAddresses,
} from './name-files.ts';

/** The sources of name resolution, which tests can replace. */
export interface NameSources {
  readonly resolver: Pick<Resolver, 'resolve4' | 'resolve6' | 'resolveSrv' | 'cancel'>;
  /** Reads a text file, and rejects if that fails. */
  readonly readFile: (path: string) => Promise<string>;
  /** Resolves a name with the system resolver. */
  readonly system: (name: string) => Promise<readonly HostAddress[]>;
  readonly clock: Pick<Clock, 'nowMs'>;
}

export type ArrangeAddresses = (found: readonly HostAddress[]) => readonly HostAddress[];

/** Timeout of the first DNS query, which is retried once. */
const queryTimeoutMs = 2_500;
/** Time that a connection waits for its whole lookup, which can span several name servers and search domains. */
export const lookupTimeoutMs = 20_000;

/** A lookup that takes this long is slow, and its outcome is reused for this long. */
const slowLookupMs = 1_000;
/** A poll resolves a name and then dials it, and must not wait twice. Lookups at normal speed are never cached. */
const slowLookups = new Map<string, { readonly endedMs: number; readonly outcome: Promise<readonly HostAddress[]> }>();

/** Returns the error message for a DNS timeout. */
export function dnsTimeoutMessage(name: string): string {
  return `lookup ${name}: the DNS server did not respond`;
}

/** Error codes that mean that the name does not exist or no DNS server is running. */
const notFoundCodes: readonly unknown[] = ['ENOTFOUND', 'ENODATA', 'ECONNREFUSED'];
/** Errors of queries that got no response. */
const noResponseCodes: readonly unknown[] = ['ETIMEOUT', 'ECANCELLED'];

/** A resolver whose pending lookups can be canceled together. */
export class HostNames {
  readonly #sources: NameSources;
  readonly #arrange: ArrangeAddresses;

  /** `arrange` orders the results of {@link lookup}. */
  constructor(sources: Partial<NameSources> = {}, arrange: ArrangeAddresses = (found) => found) {
    this.#arrange = arrange;
    this.#sources = {
      resolver: sources.resolver ?? new Resolver({ timeout: queryTimeoutMs, tries: 2 }),
      // The files are small, and a reconnect must not wait for libuv's pool, which may be full.
      readFile: sources.readFile ?? (async (path) => readFileSync(path, 'utf8')),
      system: sources.system ?? systemAddresses,
      clock: sources.clock ?? nodeClock,
    };
  }

  /** The `lookup` option for `net.connect`. */
  readonly lookup: LookupFunction = (name, { all, family }, callback) => {
    this.addresses(name).then(
      (addresses) => {
        const found = this.#arrange(addresses);
        const fit = found.filter(
          (one) => family === undefined || family === 0 || `${family}`.endsWith(`${one.family}`),
        );
        const [first = found[0]!] = fit;
        if (all === true) callback(null, fit.length > 0 ? [...fit] : [...found]);
        else callback(null, first.address, first.family);
      },
      (error: NodeJS.ErrnoException) => callback(error, '', 0),
    );
  };

  /** Returns at least one address, in order of preference. Errors include the hostname. */
  addresses(name: string): Promise<readonly HostAddress[]> {
    const { clock } = this.#sources;
    const startedMs = clock.nowMs();
    for (const [key, { endedMs }] of slowLookups) if (startedMs - endedMs >= slowLookupMs) slowLookups.delete(key);
    const outcome = slowLookups.get(name)?.outcome ?? this.#resolve(name);
    const keepIfSlow = (): void => {
      const endedMs = clock.nowMs();
      if (endedMs - startedMs >= slowLookupMs) slowLookups.set(name, { endedMs, outcome });
    };
    outcome.then(keepIfSlow, ({ code }: NodeJS.ErrnoException) => {
      if (code !== 'ECANCELLED') keepIfSlow();
    });
    return outcome;
  }

  async #resolve(name: string): Promise<readonly HostAddress[]> {
    if (isIP(name) !== 0) return [{ address: name, family: isIP(name) }];
    // On other platforms, only the system knows the per-domain or per-network DNS servers.
    if (platform() !== 'linux') return this.#sources.system(name);
    const listed = addressesInHosts(await this.#textOf('/etc/hosts'), name);
    if (listed.length > 0) return listed;
    try {
      const found = await this.#firstOf(name, (candidate) => this.#query(candidate));
      if (found !== undefined) return sortAddresses(found, hasPublicIpv6());
    } catch (error) {
      if (noResponseCodes.includes((error as NodeJS.ErrnoException).code)) throw error;
      // The name server responds, so getaddrinfo will not hang, and it may have other sources.
      return this.#sources.system(name).catch(() => Promise.reject(error));
    }
    return this.#sources.system(name);
  }

  /** Resolves SRV records, applying the search domains. Rejects with the errors of node:dns. */
  async srvRecords(name: string): Promise<readonly { readonly name: string; readonly port: number }[]> {
    const { resolver } = this.#sources;
    return (await this.#firstOf(name, (candidate) => resolver.resolveSrv(candidate))) ?? resolver.resolveSrv(name);
  }

  /** Cancels pending lookups, which then reject. */
  cancel(): void {
    this.#sources.resolver.cancel();
  }

  /**
   * The response for the first candidate name that exists; undefined when none does. Like the C
   * library, it continues after a failure such as SERVFAIL, and after a timeout tries only the name
   * as given. Rejects with the last failure if no candidate exists.
   */
  async #firstOf<Result>(name: string, query: (candidate: string) => Promise<Result>): Promise<Result | undefined> {
    let failure: NodeJS.ErrnoException | undefined;
    for (const candidate of candidateNames(name, await this.#resolverFile())) {
      if (failure?.code === 'ETIMEOUT' && candidate !== name) continue;
      try {
        return await query(candidate);
      } catch (error) {
        const { code, message } = error as NodeJS.ErrnoException;
        if (notFoundCodes.includes(code)) continue;
        const text = code === 'ETIMEOUT' ? dnsTimeoutMessage(name) : `lookup ${name}: ${message}`;
        failure = Object.assign(new Error(text, { cause: error }), { code, syscall: 'getaddrinfo', hostname: name });
        if (code === 'ECANCELLED') break;
      }
    }
    if (failure !== undefined) throw failure;
    return undefined;
  }

  async #query(name: string): Promise<readonly HostAddress[]> {
    const { resolver } = this.#sources;
    const [four, six] = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
    if (four.status === 'rejected' && six.status === 'rejected') {
      // A missing record for one family is inconclusive if the other query failed.
      const isSixWorse = notFoundCodes.includes(four.reason.code) || noResponseCodes.includes(six.reason.code);
      throw isSixWorse ? six.reason : four.reason;
    }
    const of = (result: typeof four, family: number): HostAddress[] =>
      result.status === 'rejected' ? [] : result.value.map((address) => ({ address, family }));
    return [...of(four, 4), ...of(six, 6)];
  }

  async #resolverFile(): Promise<ResolverFile> {
    return readResolverFile(await this.#textOf('/etc/resolv.conf'), hostname());
  }

  /** Reads a file, or returns an empty string if it is unreadable. */
  #textOf(path: string): Promise<string> {
    return this.#sources.readFile(path).catch(() => '');
  }
}

function systemAddresses(name: string): Promise<readonly HostAddress[]> {
  return new Promise((resolve, reject) => {
    systemLookup(name, { all: true }, (error, found) => (error === null ? resolve(found) : reject(error)));
  });
}

/** Returns whether this host has an IPv6 address that is not link-local. */
function hasPublicIpv6(): boolean {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.some(({ family, internal, address }) => family === 'IPv6' && !internal && !address.startsWith('fe80:'));
}
