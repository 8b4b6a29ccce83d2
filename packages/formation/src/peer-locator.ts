/**
 * Polls the configured addresses on behalf of a running member. That finds the members whose listed
 * URLs are outdated, even if all of them have moved, and notices a second cluster.
 */

import { type Backoff, backoffDelayMs, noMember, Problems } from '@quorate/base';
import { BootstrapPeer } from '@quorate/proto';
import { areForked, isEarlierEpoch, type PeerIdentity, twoClustersAdvice, unknownEpoch } from '@quorate/server';
import type { AbsenceTracker, AbsenceTrackerOptions } from './absence-tracker.ts';
import { type AddressBook, trustedMembersOf } from './address-book.ts';
import { checkRunningMember } from './directory-check.ts';
import { mustConfirmRecovery } from './directory-rules.ts';
import { ownUrlsOf } from './discover.ts';
import {
  canServe,
  describeMember,
  foreignMemberMessage,
  isSoleVoter,
  type Lineage,
  type Standing,
  standingOf,
} from './lineage.ts';
import { type FoundReplica, PeerSearch } from './peer-search.ts';
import { isFleet, isMovedReplica, isUnexpectedlyAlone } from './start-settings.ts';

export interface PeerLocatorOptions extends AbsenceTrackerOptions {
  readonly admission: { readonly epoch: number; readonly isReplaying: boolean };
  readonly addresses: AddressBook;
}

/** Delay between searches while a member is missing. */
const searchBackoff: Backoff = { initialMs: 500, maxMs: 5_000 };
/** Interval of other searches. They also tell restarted replicas without a seat where to go. */
const intervalMs = 10_000;
/** Interval while a second cluster could appear, which limits how long both serve. */
const aloneIntervalMs = 1_000;

/** Time in which replicas that were started together are expected to find each other. */
const unlocatedGraceMs = 3_000;

const supersededAdvice =
  'a replica of a fleet stops serving that cluster once it finds this one in its cluster.join. Stop any other such member, ' +
  'and keep its data directory. If this is a copy, remove the addresses of the original from its settings';

const unlocatedAdvice =
  'start the other replicas, or add a running replica to cluster.join. The addresses in the data directory are not used at a new address, because the directory may be a copy';

export class PeerLocator {
  /** The URL at which the last search found a second cluster, if it did. */
  secondCluster: string | undefined;
  readonly #options: PeerLocatorOptions;
  readonly #identity: PeerIdentity;
  readonly #absences: AbsenceTracker;
  readonly #problems: Problems;
  #startedAtMs = 0;
  #searchedAtMs = 0;
  #searchCount = 0;
  #search: Promise<readonly FoundReplica[]> | undefined;

  constructor(options: PeerLocatorOptions, identity: PeerIdentity, absences: AbsenceTracker) {
    const { clock, logger, problems = new Problems({ clock, logger }) } = options.runtime;
    this.#options = options;
    this.#identity = identity;
    this.#absences = absences;
    this.#problems = problems;
  }

  /** Starts searching periodically. The member must be running. */
  start(): void {
    const { admission, config, consensus, runtime } = this.#options;
    this.#startedAtMs = runtime.clock.nowMs();
    // A moved replica has no other way to reach its peers.
    const mayHaveMoved = admission.isReplaying ? isFleet(config) : isMovedReplica(this.#lineage(), config);
    this.#searchedAtMs = mayHaveMoved ? Number.NEGATIVE_INFINITY : this.#startedAtMs;
    consensus.onTick(() => this.#tick());
  }

  /** The epoch of this member's cluster, or 0 if it does not know it yet. */
  get epoch(): number {
    return this.#options.admission.epoch;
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
    const isAlone = isUnexpectedlyAlone({ ...this.#lineage(), isRecoveryPending: live.isRecoveryPending }, config);
    if (!isMissing && !discovers && !isAlone) return;
    // A sole voter may have opened before all addresses responded.
    const isUnverified = this.#searchedAtMs - this.#startedAtMs < intervalMs && isSoleVoter(this.#lineage());
    const routineMs = isAlone || isUnverified ? aloneIntervalMs : intervalMs;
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
    const copyOf = live.isServing && isMovedReplica(this.#lineage(), config) ? memberId : undefined;
    // If `join` names only this member, it knows no address except those of its callers.
    const callers = copyOf === undefined ? [] : [{ peerUrls: peers.announcedUrls?.() ?? [] }];
    const search = new PeerSearch({ own, peers: peers.discovery, findPeers, copyOf });
    const { running } = await search.look(others, callers);
    if (!live.isServing || live.stopping) return [];
    const lineage = this.#lineage();
    checkRunningMember(lineage, running, this.#options);
    if (live.stopping) return [];
    if (mustConfirmRecovery(lineage, running)) live.confirmRecovery();
    const standings = running.map((member) => standingOf(lineage, member));
    const those = (wanted: Standing): FoundReplica[] => running.filter((_, i) => standings[i] === wanted);
    // A sole voter can find a successor that is only ahead by entries that it has not applied yet.
    const recovered = those('successor').filter(({ epoch = unknownEpoch }) => isEarlierEpoch(this.epoch, epoch));
    const forked = those('peer').filter((member) => canServe(member) && areForked(lineage.history, member.history));
    const foreign = [...those('foreign'), ...recovered, ...forked];
    const superseded = those('outdated').filter(({ epoch = unknownEpoch }) => isEarlierEpoch(epoch, this.epoch));
    this.#reportForeign(foreign);
    this.#reportSuperseded(superseded);
    this.secondCluster = (foreign[0] ?? superseded[0])?.url;
    const found = those('peer').filter((member) => member.memberId !== memberId);
    this.#dial(found);
    this.#reportUnlocated(found);
    return found;
  }

  /** Dials the members that were found. Without a usable list of its own, this member also uses theirs. */
  #dial(found: readonly FoundReplica[]): void {
    const { addresses, live, memberId, runtime } = this.#options;
    addresses.update(found);
    const listed = addresses.isTrusted ? [] : found.flatMap(trustedMembersOf);
    const urls = new Map(listed.map(({ id, peerUrls }) => [id, peerUrls[0]!]));
    for (const member of found) urls.set(member.memberId, member.url);
    for (const [id, url] of urls) {
      if (id !== memberId && !live.state.members.wasRemoved(id)) runtime.peers.found?.(id, url);
    }
  }

  #lineage(): Lineage {
    // A past member list proves nothing, whereas the identity and the epoch are current.
    if (this.#options.admission.isReplaying) return { ...this.#identity, members: [], epoch: this.epoch };
    const { state, appliedHistory: history } = this.#options.live;
    const { members } = state;
    return {
      ...this.#identity,
      members: members.records(),
      removedIds: members.removedIds(),
      epoch: this.epoch,
      history,
    };
  }

  #reportUnlocated(found: readonly FoundReplica[]): void {
    const { addresses, config, consensus, runtime } = this.#options;
    // A new learner trusts no list either, because none has it yet.
    const isUnlocated = !addresses.isTrusted && isMovedReplica(this.#lineage(), config);
    const isAlone = found.length === 0 && isUnlocated && consensus.leadership.leader === noMember;
    const problem = {
      level: 'error',
      message: 'this replica has a new address, and cluster.join leads to no other running member',
      facts: { advice: unlocatedAdvice },
    } as const;
    const isOverdue = runtime.clock.nowMs() - this.#startedAtMs >= unlocatedGraceMs;
    this.#problems.report('unlocated cluster', isAlone && isOverdue ? problem : undefined);
  }

  #reportSuperseded([member]: readonly FoundReplica[]): void {
    this.#problems.report(
      'superseded cluster',
      member && {
        level: 'error',
        message: 'found a member of the cluster that a forced recovery of this one has superseded',
        facts: { member: describeMember(member), advice: supersededAdvice },
      },
    );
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
