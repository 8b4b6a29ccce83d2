/**
 * Polls the configured addresses on behalf of a running member. That finds the members whose listed
 * URLs are outdated, even if all of them have moved, and notices a second cluster.
 */
import { type Backoff, backoffDelayMs, Problems } from '@quorate/base';
import { BootstrapPeer } from '@quorate/proto';
import { settingNamesOf } from '../common/setting-names.ts';
import { StartError } from '../common/start-error.ts';
import type { Leadership } from '../consensus/leadership.ts';
import { twoClustersAdvice } from '../peers/peer-server.ts';
import type { PeerIdentity } from '../peers/peer-transport.ts';
import type { FoundReplica } from '../runtime.ts';
import type { AbsenceTracker, AbsenceTrackerOptions } from './absence-tracker.ts';
import { ownUrlsOf } from './discover.ts';
import {
  canServe,
  describeMember,
  foreignMemberMessage,
  isForeign,
  isSoleVoter,
  type Lineage,
  secondClusterText,
} from './lineage.ts';
import { PeerSearch } from './peer-search.ts';

export interface PeerLocatorOptions extends AbsenceTrackerOptions {
  readonly leadership: Leadership;
}

/** Delay between searches while a member is missing. */
const searchBackoff: Backoff = { initialMs: 500, maxMs: 5_000 };
/**
 * Interval of a leader's searches. They also tell restarted replicas without a seat where it is.
 */
const leaderIntervalMs = 10_000;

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
    const { runtime, live, leadership, memberId } = this.#options;
    if (this.#search !== undefined || !live.isServing) return;
    const discovers = runtime.findPeers !== undefined;
    // A member that is not listed yet has no other way to learn that it was removed.
    const isMissing = !live.state.members.has(memberId) || (discovers && this.#absences.isAnyAbsent);
    if (!isMissing) this.#searchCount = 0;
    if (!isMissing && !(discovers && leadership.isLeader)) return;
    const delayMs = isMissing ? backoffDelayMs(searchBackoff, this.#searchCount) : leaderIntervalMs;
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
    const lineage = { ...this.#identity, members: live.state.members.records() };
    const foreign = running.filter((member) => isForeign(lineage, member));
    this.#reportForeign(lineage, foreign);
    const found = running.filter((member) => !foreign.includes(member) && member.memberId !== memberId);
    for (const member of found) peers.found?.(member.memberId, member.url);
    return found;
  }

  #reportForeign(own: Lineage, foreign: readonly FoundReplica[]): void {
    const { config, runtime } = this.#options;
    const names = settingNamesOf(runtime);
    const rival = foreign.find(canServe);
    // The voters of a fleet would have stopped its startup, had they been reachable then.
    if (rival !== undefined && isSoleVoter(own) && (config.discovery?.fleet?.voters ?? 1) > 1) {
      runtime.onFatal(new StartError(secondClusterText(describeMember(rival), names)));
      return;
    }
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
