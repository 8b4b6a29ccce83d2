/**
 * Resolves host names as getaddrinfo does (/etc/hosts, search domains, DNS), but on Node's event
 * loop. For getaddrinfo holds a thread of Node's pool for as long as a name server is silent: other
 * look-ups wait for it, and the process cannot end. It is still asked for names that neither the
 * file nor DNS knows, since a system can have further sources.
 */
import { lookup as systemLookup } from 'node:dns';
import { Resolver } from 'node:dns/promises';
import { readFile } from 'node:fs/promises';
import { isIP, type LookupFunction } from 'node:net';
import { hostname, networkInterfaces, platform } from 'node:os';
import { addressesInHosts, candidateNames, type ResolverFile, readResolverFile, sortAddresses } from './name-files.ts';

export interface HostAddress {
  readonly address: string;
  readonly family: number;
}

/** Where names come from; tests replace some of them. */
export interface NameSources {
  readonly resolver: Pick<Resolver, 'resolve4' | 'resolve6' | 'resolveSrv' | 'cancel'>;
  /** The text of a file; rejects when it cannot be read. */
  readonly readFile: (path: string) => Promise<string>;
  /** What the system itself finds. */
  readonly system: (name: string) => Promise<readonly HostAddress[]>;
}

/** A name server that has not answered the first question by then is asked again, once. */
const answerTimeoutMs = 2_500;
/** The error while a name server is silent. */
export function unansweredText(name: string): string {
  return `lookup ${name}: the name server does not answer`;
}

/** Answers that say that there is no such name, or no server to ask. */
const notFoundCodes: readonly unknown[] = ['ENOTFOUND', 'ENODATA', 'ECONNREFUSED'];
/** Errors of queries that got no response. */
const unansweredCodes: readonly unknown[] = ['ETIMEOUT', 'ECANCELLED'];

/** The look-ups of one caller, who may give them up. */
export class HostNames {
  readonly #sources: NameSources;

  constructor(sources: Partial<NameSources> = {}) {
    this.#sources = {
      resolver: sources.resolver ?? new Resolver({ timeout: answerTimeoutMs, tries: 2 }),
      readFile: sources.readFile ?? ((path) => readFile(path, 'utf8')),
      system: sources.system ?? systemAddresses,
    };
  }

  /** For `net.connect`. */
  readonly lookup: LookupFunction = (name, { all, family }, callback) => {
    this.addresses(name).then(
      (found) => {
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

  /** At least one address, the best first; rejects with an error whose message names the host. */
  async addresses(name: string): Promise<readonly HostAddress[]> {
    if (isIP(name) !== 0) return [{ address: name, family: isIP(name) }];
    // Elsewhere, name servers can differ by domain or network, which only the system knows.
    if (platform() !== 'linux') return this.#sources.system(name);
    const listed = addressesInHosts(await this.#textOf('/etc/hosts'), name);
    if (listed.length > 0) return listed;
    try {
      const found = await this.#firstOf(name, (candidate) => this.#ask(candidate));
      if (found !== undefined) return sortAddresses(found, hasPublicIpv6());
    } catch (error) {
      if (unansweredCodes.includes((error as NodeJS.ErrnoException).code)) throw error;
      // The name server responds, so getaddrinfo will not hang, and it may have other sources.
      return this.#sources.system(name).catch(() => Promise.reject(error));
    }
    return this.#sources.system(name);
  }

  /**
   * SRV records, also for a name that only a search domain completes. Rejects as node:dns does.
   */
  async srvRecords(name: string): Promise<readonly { readonly name: string; readonly port: number }[]> {
    const { resolver } = this.#sources;
    return (await this.#firstOf(name, (candidate) => resolver.resolveSrv(candidate))) ?? resolver.resolveSrv(name);
  }

  /** Ends look-ups under way; they reject. */
  cancel(): void {
    this.#sources.resolver.cancel();
  }

  /**
   * The response for the first candidate name that exists; undefined when none does. Like the C
   * library, it continues after a failure such as SERVFAIL, and after a timeout tries only the name
   * as given. Rejects with the last failure if no candidate exists.
   */
  async #firstOf<Answer>(name: string, ask: (candidate: string) => Promise<Answer>): Promise<Answer | undefined> {
    let failure: NodeJS.ErrnoException | undefined;
    for (const candidate of candidateNames(name, await this.#resolverFile())) {
      if (failure?.code === 'ETIMEOUT' && candidate !== name) continue;
      try {
        return await ask(candidate);
      } catch (error) {
        const { code, message } = error as NodeJS.ErrnoException;
        if (notFoundCodes.includes(code)) continue;
        const text = code === 'ETIMEOUT' ? unansweredText(name) : `lookup ${name}: ${message}`;
        failure = Object.assign(new Error(text, { cause: error }), { code, syscall: 'getaddrinfo', hostname: name });
        if (code === 'ECANCELLED') break;
      }
    }
    if (failure !== undefined) throw failure;
    return undefined;
  }

  async #ask(name: string): Promise<readonly HostAddress[]> {
    const { resolver } = this.#sources;
    const [four, six] = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
    if (four.status === 'rejected' && six.status === 'rejected') {
      // That there is no address of one kind says nothing when the other question was not answered.
      const isSixWorse = notFoundCodes.includes(four.reason.code) || unansweredCodes.includes(six.reason.code);
      throw isSixWorse ? six.reason : four.reason;
    }
    const of = (answer: typeof four, family: number): HostAddress[] =>
      answer.status === 'rejected' ? [] : answer.value.map((address) => ({ address, family }));
    return [...of(four, 4), ...of(six, 6)];
  }

  async #resolverFile(): Promise<ResolverFile> {
    return readResolverFile(await this.#textOf('/etc/resolv.conf'), hostname());
  }

  /** Empty when there is none. */
  #textOf(path: string): Promise<string> {
    return this.#sources.readFile(path).catch(() => '');
  }
}

function systemAddresses(name: string): Promise<readonly HostAddress[]> {
  return new Promise((resolve, reject) => {
    systemLookup(name, { all: true }, (error, found) => (error === null ? resolve(found) : reject(error)));
  });
}

/** Whether this machine can reach IPv6 addresses beyond its own link. */
function hasPublicIpv6(): boolean {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.some(({ family, internal, address }) => family === 'IPv6' && !internal && !address.startsWith('fe80:'));
}
