/**
 * Polls peers to find other new members and running clusters. It queries the configured addresses
 * (resolved again in each round), those of members that connected to this one, and those that peers
 * advertise.
 */
import { noMember } from '@quorate/base';
import type { BootstrapPeer, BootstrapState } from '@quorate/proto';
import type { DiscoveryPeers, DiscoveryResponse, RemoteInfo, Runtime } from '@quorate/server';
import type { Lineage } from './lineage.ts';

/** A member that responded at `url`. */
export interface FoundMember extends Lineage {
  readonly url: string;
  readonly leader: bigint;
}

/** A running member, and the URL at which it responded. */
export interface FoundReplica extends RemoteInfo {
  readonly url: string;
  /**
   * Whether the settings or the cluster name that URL, directly or through a client of the cluster.
   * Otherwise it is known only because some process has called.
   */
  readonly isListed: boolean;
}

/** Result of one polling round. */
export interface SearchResult {
  readonly running: readonly FoundReplica[];
  /** Members that are about to start, possibly including this one. */
  readonly starting: readonly (FoundMember & { readonly startupId: bigint })[];
  /** Other members without data that responded at their advertised address, without duplicates. */
  readonly others: readonly BootstrapState[];
  /** Descriptions of the addresses that did not respond, for the log. */
  readonly blockers: readonly string[];
}

export interface PeerSearchOptions {
  readonly own: BootstrapPeer;
  readonly peers: Pick<DiscoveryPeers, 'probe'>;
  readonly findPeers: Runtime['findPeers'];
  /** Default: {@link searchTimeoutMs}. */
  readonly timeoutMs?: number;
}

interface Addressed {
  readonly peerUrls: readonly string[];
}

/** Time to wait for the response from one address. */
export const searchTimeoutMs = 1_000;
/** Maximum number of caller addresses to remember, well above any cluster or fleet size. */
const callersMax = 256;

export class PeerSearch {
  readonly #options: PeerSearchOptions;
  readonly #callers = new Set<string>();
  /** Addresses known to belong to this member. */
  readonly #own: Set<string>;

  constructor(options: PeerSearchOptions) {
    this.#options = options;
    this.#own = new Set(options.own.peerUrls);
  }

  /** Records the advertised URLs of a member without data that polled this one. */
  calledFrom(urls: readonly string[]): void {
    for (const url of urls) if (this.#callers.size < callersMax && URL.canParse(url)) this.#callers.add(url);
  }

  /** Polls every address once, including those of the `known` members and of those it has `met`. */
  async look(known: readonly Addressed[], met: readonly Addressed[] = []): Promise<SearchResult> {
    const blockers: string[] = [];
    const listed = await this.#listed(blockers);
    const named = [...listed, ...known.flatMap(({ peerUrls }) => peerUrls)];
    const first = [...new Set([...listed, ...this.#callers, ...met.flatMap(({ peerUrls }) => peerUrls), ...named])];
    const failures = new Map<string, string>();
    const responses = await this.#probeAll(first, failures);
    const given = [...responses.values()].flatMap((response) =>
      response.at === 'forming' ? [...response.state.own!.peerUrls, ...response.state.knownUrls] : [],
    );
    const further = [...new Set(given)].filter((url) => !first.includes(url) && URL.canParse(url));
    for (const [url, response] of await this.#probeAll(further, failures)) responses.set(url, response);
    for (const [url, response] of responses) if (isAt(response, this.#options.own.incarnation)) this.#own.add(url);
    // A busy process can time out on a request to itself.
    for (const url of listed) {
      if (!responses.has(url) && !this.#own.has(url)) blockers.push(`cannot reach ${url}: ${failures.get(url)}`);
    }
    const vouched = new Set([...named, ...named.flatMap((url) => votersNamedBy(responses.get(url)))]);
    return { ...this.#sort(responses, vouched, blockers), blockers };
  }

  async #listed(blockers: string[]): Promise<readonly string[]> {
    try {
      return [...new Set(await this.#options.findPeers?.())];
    } catch (error) {
      blockers.push(messageOf(error));
      return [];
    }
  }

  /** Returns the responses by URL, and adds the reason for each missing one to `failures`. */
  async #probeAll(urls: readonly string[], failures: Map<string, string>): Promise<Map<string, DiscoveryResponse>> {
    const { peers, own, timeoutMs = searchTimeoutMs } = this.#options;
    const responses = await Promise.all(
      urls.map((url) =>
        peers.probe(url, own.peerUrls, timeoutMs).then(
          (response) => [[url, response] as const],
          (error: unknown) => {
            failures.set(url, messageOf(error));
            return [];
          },
        ),
      ),
    );
    return new Map(responses.flat());
  }

  #sort(
    responses: ReadonlyMap<string, DiscoveryResponse>,
    listed: ReadonlySet<string>,
    blockers: string[],
  ): Omit<SearchResult, 'blockers'> {
    const running: FoundReplica[] = [];
    const starting: SearchResult['starting'][number][] = [];
    const others = new Map<bigint, BootstrapState>();
    for (const [url, response] of responses) {
      if (response.at === 'running') running.push({ ...response.info, url, isListed: listed.has(url) });
      else if (response.at === 'starting') {
        starting.push({ ...response.member, url, leader: noMember });
        blockers.push(`the member at ${url} is starting`);
      } else if (response.state.own!.incarnation !== this.#options.own.incarnation) {
        others.set(response.state.own!.incarnation, response.state);
      }
    }
    for (const [incarnation, { own }] of others) {
      const isThere = own!.peerUrls.some((url) => isAt(responses.get(url), incarnation));
      if (isThere) continue;
      others.delete(incarnation);
      blockers.push(`${own!.name} is not reachable at its advertised address ${own!.peerUrls.join()}`);
    }
    return { running, starting, others: [...others.values()] };
  }
}

function votersNamedBy(response: DiscoveryResponse | undefined): readonly string[] {
  return response?.at === 'forming' && response.state.clusterId !== 0n ? response.state.knownUrls : [];
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function isAt(response: DiscoveryResponse | undefined, incarnation: bigint): boolean {
  return response?.at === 'forming' && response.state.own!.incarnation === incarnation;
}
