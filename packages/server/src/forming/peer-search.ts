/**
 * Asks the other members who is there and whether a cluster runs; names are looked up by DNS in
 * `runtime/src/peer-lookup.ts`. It asks at the addresses that a name or a list leads to now, at
 * those of members that called here, and at those that members gave for themselves.
 */
import type { FormingState, Founder } from '@quorate/proto';
import type { Encounter, FormingPeers, RemoteInfo } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';

/** Who was there in one round of questions. */
export interface Sighting {
  readonly running: readonly RemoteInfo[];
  /** Members without data that answer at an address they gave, each once. */
  readonly others: readonly FormingState[];
  /** Addresses that gave no answer, for the operator. */
  readonly doubts: readonly string[];
}

export interface PeerSearchOptions {
  readonly own: Founder;
  readonly peers: Pick<FormingPeers, 'meet'>;
  readonly findPeers: Runtime['findPeers'];
}

const answerLimitMs = 1_000;
/** Addresses of callers that are kept; more than a cluster has members. */
const callersMax = 32;

export class PeerSearch {
  readonly #options: PeerSearchOptions;
  readonly #callers = new Set<string>();
  /** Addresses that lead to this member. */
  readonly #own: Set<string>;

  constructor(options: PeerSearchOptions) {
    this.#options = options;
    this.#own = new Set(options.own.peerUrls);
  }

  /** A member without data asked who is here, and says that it is found at `urls`. */
  calledFrom(urls: readonly string[]): void {
    for (const url of urls) if (this.#callers.size < callersMax && URL.canParse(url)) this.#callers.add(url);
  }

  /** Asks everybody once. `promised`: with whom the member is to found a cluster. */
  async look(promised: readonly Founder[]): Promise<Sighting> {
    const doubts: string[] = [];
    const listed = await this.#listed(doubts);
    const first = [...new Set([...listed, ...this.#callers, ...promised.flatMap(({ peerUrls }) => peerUrls)])];
    const failures = new Map<string, string>();
    const answers = await this.#ask(first, failures);
    const given = [...answers.values()].flatMap((answer) =>
      answer.at === 'forming' ? answer.state.own!.peerUrls : [],
    );
    const further = given.filter((url) => !first.includes(url));
    for (const [url, answer] of await this.#ask(further, failures)) answers.set(url, answer);
    for (const [url, answer] of answers) if (isAt(answer, this.#options.own.incarnation)) this.#own.add(url);
    // A busy process may be late to answer itself.
    for (const url of listed) {
      if (!answers.has(url) && !this.#own.has(url)) doubts.push(`cannot reach ${url}: ${failures.get(url)}`);
    }
    return { ...this.#sort(answers, doubts), doubts };
  }

  async #listed(doubts: string[]): Promise<readonly string[]> {
    try {
      return [...new Set(await this.#options.findPeers?.())];
    } catch (error) {
      doubts.push(messageOf(error));
      return [];
    }
  }

  /** Returns the responses by URL, and adds the reason for each missing one to `failures`. */
  async #ask(urls: readonly string[], failures: Map<string, string>): Promise<Map<string, Encounter>> {
    const { peers, own } = this.#options;
    const answers = await Promise.all(
      urls.map((url) =>
        peers.meet(url, own.peerUrls, answerLimitMs).then(
          (answer) => [[url, answer] as const],
          (error: unknown) => {
            failures.set(url, messageOf(error));
            return [];
          },
        ),
      ),
    );
    return new Map(answers.flat());
  }

  #sort(answers: ReadonlyMap<string, Encounter>, doubts: string[]): Pick<Sighting, 'running' | 'others'> {
    const running: RemoteInfo[] = [];
    const others = new Map<bigint, FormingState>();
    for (const answer of answers.values()) {
      if (answer.at === 'running') running.push(answer.info);
      else if (answer.state.own!.incarnation !== this.#options.own.incarnation) {
        others.set(answer.state.own!.incarnation, answer.state);
      }
    }
    for (const [incarnation, { own }] of others) {
      const isThere = own!.peerUrls.some((url) => isAt(answers.get(url), incarnation));
      if (isThere) continue;
      others.delete(incarnation);
      doubts.push(`${own!.name} is not reachable at its advertised address ${own!.peerUrls.join()}`);
    }
    return { running, others: [...others.values()] };
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function isAt(answer: Encounter | undefined, incarnation: bigint): boolean {
  return answer?.at === 'forming' && answer.state.own!.incarnation === incarnation;
}
