/**
 * Polls peers to find other new members and running clusters. It queries the configured addresses
 * (resolved again in each round), those of members that connected to this one, and those that peers
 * advertise.
 */
import type { FormingState, Founder } from '@quorate/proto';
import type { Encounter, FormingPeers, RemoteInfo } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';

/** Result of one polling round. */
export interface Sighting {
  readonly running: readonly RemoteInfo[];
  /** Other members without data that responded at their advertised address, without duplicates. */
  readonly others: readonly FormingState[];
  /** Descriptions of the addresses that did not respond, for the log. */
  readonly doubts: readonly string[];
}

export interface PeerSearchOptions {
  readonly own: Founder;
  readonly peers: Pick<FormingPeers, 'meet'>;
  readonly findPeers: Runtime['findPeers'];
}

const answerLimitMs = 1_000;
/** Maximum number of caller addresses to remember, well above any cluster size. */
const callersMax = 32;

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

  /** Polls every known address once, including those of the members in `promised`. */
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
    // A busy process can time out on a request to itself.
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
