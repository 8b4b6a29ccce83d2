/**
 * Polls the configured addresses on behalf of a running member. That finds the members whose listed
 * URLs are outdated, even if all of them have moved, and notices a second cluster.
 */
import { type Backoff, backoffDelayMs, Problems } from '@quorate/base';
import { BootstrapPeer } from '@quorate/proto';
import { twoClustersAdvice } from '../peers/peer-server.ts';
import type { PeerIdentity } from '../peers/peer-transport.ts';
import type { AbsenceTracker, AbsenceTrackerOptions } from './absence-tracker.ts';
import { ownUrlsOf } from './discover.ts';
import { describeMember, foreignMemberMessage, isForeign, type Lineage } from './lineage.ts';
import { type FoundReplica, PeerSearch } from './peer-search.ts';
import { isUnexpectedlyAlone } from './start-settings.ts';

export interface PeerLocatorOptions extends AbsenceTrackerOptions {
  /** Stops the member if it must not serve next to the `running` members. */
  readonly checkNeighbors: (own: Lineage, running: readonly FoundReplica[]) => void;
}

/** Delay between searches while a member is missing. */
const searchBackoff: Backoff = { initialMs: 500, maxMs: 5_000 };
/** Interval of other searches. They also tell restarted replicas without a seat where to go. */
const intervalMs = 10_000;
/** Interval while a second cluster could appear, which limits how long both serve. */
const aloneIntervalMs = 1_000;

export class PeerLocator {
  readonly #options: PeerLocatorOptions;
  readonly #identity: PeerIdentity;
  readonly #absences: AbsenceTracker;
  readonly #problems: Problems;
  #searchedAtMs: number;
  #searchCount = 0;
  #search: Promise<readonly FoundReplica[]> | undefined;

  constructor(options: PeerLocatorOptions, identity: PeerIdentity, absences: AbsenceTracker) {
    const { clock, logger, problems = new Problems({ clock, logger }) } = options.runtime;
    this.#options = options;
    this.#identity = identity;
    this.#absences = absences;
    this.#problems = problems;
    this.#searchedAtMs = clock.nowMs();
    options.consensus.onTick(() => this.#tick());
  }

  /** Polls the addresses once, and resolves with the members of this cluster that responded. */
  search(): Promise<readonly FoundReplica[]> {
    this.#search ??= this.#poll().finally(() => {
      this.#search = undefined;
      this.#searchedAtMs = this.#options.runtime.clock.nowMs();
    });
    return this.#search;
  }

  #tick(): void {
    const { config, runtime, live, memberId } = this.#options;
    if (this.#search !== undefined || !live.isServing) return;
    const discovers = runtime.findPeers !== undefined;
    // A member that is not listed yet has no other way to learn that it was removed.
    const isMissing = !live.state.members.has(memberId) || (discovers && this.#absences.isAnyAbsent);
    if (!isMissing) this.#searchCount = 0;
    const isAlone = isUnexpectedlyAlone(this.#lineage(), config);
    if (!isMissing && !discovers && !isAlone) return;
    const routineMs = isAlone ? aloneIntervalMs : intervalMs;
    const delayMs = isMissing ? backoffDelayMs(searchBackoff, this.#searchCount) : routineMs;
    if (runtime.clock.nowMs() - this.#searchedAtMs < delayMs) return;
    this.#searchCount++;
    this.search().catch(runtime.onFatal);
  }

  async #poll(): Promise<readonly FoundReplica[]> {
    const { config, runtime, live, memberId } = this.#options;
    const { peers, findPeers } = runtime;
    if (peers.discovery === undefined) return [];
    const own = BootstrapPeer.create({ peerUrls: ownUrlsOf(config), incarnation: this.#identity.incarnation });
    const others = config.initialCluster.filter(({ name }) => name !== config.name);
    const { running } = await new PeerSearch({ own, peers: peers.discovery, findPeers }).look(others);
    if (!live.isServing || live.stopping) return [];
    const lineage = this.#lineage();
    this.#options.checkNeighbors(lineage, running);
    if (live.stopping) return [];
    const foreign = running.filter((member) => isForeign(lineage, member));
    this.#reportForeign(foreign);
    const found = running.filter((member) => !foreign.includes(member) && member.memberId !== memberId);
    for (const member of found) peers.found?.(member.memberId, member.url);
    return found;
  }

  #lineage(): Lineage {
    return { ...this.#identity, members: this.#options.live.state.members.records() };
  }

  #reportForeign(foreign: readonly FoundReplica[]): void {
    this.#problems.report(
      'foreign cluster',
      foreign[0] && {
        level: 'error',
        message: foreignMemberMessage,
        facts: { member: describeMember(foreign[0]), advice: twoClustersAdvice },
      },
    );
  }
}
