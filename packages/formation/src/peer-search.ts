/**
 * Polls peers to find other new members and running clusters. It queries the configured addresses
 * (resolved again in each round), those of members that connected to this one, and those that peers
 * advertise.
 */
import { type MemberId, noMember } from '@quorate/base';
import type { BootstrapPeer, BootstrapState } from '@quorate/proto';
import {
  type DiscoveryPeers,
  type DiscoveryResponse,
  hasReachedEpoch,
  type RemoteInfo,
  type Runtime,
  unknownEpoch,
} from '@quorate/server';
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
   * Whether the settings lead to that URL, directly or through a spare that follows this member's
   * epoch. Otherwise the URL is only remembered, or some process has called from it.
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
  /** Whether the timeout includes an address's DNS lookup. Set for a startup that continues without a response. */
  readonly includesLookup?: boolean;
  /** A member that is also polled wherever the running members list it, to find out whether it runs twice. */
  readonly copyOf?: MemberId | undefined;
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

  /** Polls every address once, including those of the `configured` members, and those that are only `remembered`. */
  async look(configured: readonly Addressed[], remembered: readonly Addressed[] = []): Promise<SearchResult> {
    const blockers: string[] = [];
    const listed = await this.#listed(blockers);
    const named = [...listed, ...configured.flatMap(({ peerUrls }) => peerUrls)];
    const first = [
      ...new Set([...listed, ...this.#callers, ...remembered.flatMap(({ peerUrls }) => peerUrls), ...named]),
    ];
    const failures = new Map<string, string>();
    const responses = await this.#probeAll(first, failures);
    const given = [...responses.values()].flatMap((response) => this.#urlsGivenBy(response));
    const further = [...new Set(given)].filter((url) => !first.includes(url) && URL.canParse(url));
    for (const [url, response] of await this.#probeAll(further, failures)) responses.set(url, response);
    for (const [url, response] of responses) if (isAt(response, this.#options.own.incarnation)) this.#own.add(url);
    // A busy process can time out on a request to itself.
    for (const url of listed) {
      if (!responses.has(url) && !this.#own.has(url)) blockers.push(`cannot reach ${url}: ${failures.get(url)}`);
    }
    const vouched = new Set([...named, ...named.flatMap((url) => votersFollowedBy(responses.get(url), responses))]);
    return { ...this.#sort(responses, vouched, blockers), blockers };
  }

  #urlsGivenBy(response: DiscoveryResponse): readonly string[] {
    if (response.at === 'forming') return [...response.state.own!.peerUrls, ...response.state.knownUrls];
    const members = response.at === 'running' ? response.info.members : [];
    return members.find(({ id }) => id === this.#options.copyOf)?.peerUrls ?? [];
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
    const { peers, own, timeoutMs = searchTimeoutMs, includesLookup } = this.#options;
    const responses = await Promise.all(
      urls.map((url) =>
        peers.probe(url, own.peerUrls, timeoutMs, includesLookup).then(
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

/** A forced copy may have taken an address that the spare remembers. */
function votersFollowedBy(
  spare: DiscoveryResponse | undefined,
  responses: ReadonlyMap<string, DiscoveryResponse>,
): readonly string[] {
  if (spare?.at !== 'forming' || spare.state.clusterId === 0n) return [];
  return spare.state.knownUrls.filter((url) => {
    const voter = responses.get(url);
    // A pending recovery hides its epoch along with its members.
    if (voter?.at !== 'running' || voter.info.members.length === 0) return false;
    return hasReachedEpoch(spare.state.epoch, voter.info.epoch ?? unknownEpoch);
  });
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function isAt(response: DiscoveryResponse | undefined, incarnation: bigint): boolean {
  return response?.at === 'forming' && response.state.own!.incarnation === incarnation;
}
