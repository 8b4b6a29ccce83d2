/**
 * Collects the members' versions on the leader and proposes the cluster version. The version is
 * stored in the replicated membership and reported by `/version` and the metrics. It increases once
 * all members are upgraded, and decreases only during a downgrade.
 */

import { baselineVersion, type MembershipStore, withHistoryMark, withNeeded } from '@quorate/apply';
import { type Gauge, type MemberId, noMember } from '@quorate/base';
import { ClusterVersionSet, DowngradeInfoSet, InternalRaftRequest } from '@quorate/proto';
import { Role } from '@quorate/raft';
import { etcdVersion } from '../common/etcd-versions.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { Leadership } from '../consensus/leadership.ts';
import type { Proposals } from '../consensus/proposals.ts';
import type { PeerTransport } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import { isProvablyNew } from '../state/legacy-history.ts';
import type { LiveState } from '../state/live-state.ts';
import {
  type ClusterVersions,
  clusterVersionOf,
  decideClusterVersion,
  isDowngraded,
  shortVersion,
} from './etcd-version-rules.ts';

/** How often the leader checks the members' versions. */
const checkIntervalMs = 1_000;

export interface ClusterVersionOptions {
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly consensus: Consensus;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly live: LiveState;
}

/** Collects the versions that `memberId` knows of. */
export function clusterVersionsOf(
  members: MembershipStore,
  memberId: MemberId,
  peers: Pick<PeerTransport, 'versionOf'>,
): ClusterVersions {
  const servers = members.records().map(({ id }) => (id === memberId ? etcdVersion : peers.versionOf(id)));
  return { cluster: members.clusterVersion, downgrade: members.downgrade, servers };
}

export class ClusterVersion {
  readonly #options: ClusterVersionOptions;
  /** The last term in which this member led, and the last index that earlier leaders wrote. */
  #inherited = { term: 0, index: 0 };
  /** Whether this process has seen the cluster without the exemption from default compaction. */
  #wasCompacting = false;
  #proposing = false;
  #checkedMs = Number.NEGATIVE_INFINITY;
  /** The version currently exported in the metrics. */
  #shown: string | undefined;
  #gauge: Gauge | undefined;

  constructor(options: ClusterVersionOptions) {
    this.#options = options;
    options.leadership.onChange((leader) => {
      if (leader !== noMember) this.#check();
    });
  }

  /** Called on every tick. */
  tick(): void {
    const options = this.#options;
    if (options.live.isServing) this.#show(options.live.state.members.clusterVersion);
    if (options.runtime.clock.nowMs() - this.#checkedMs >= checkIntervalMs) this.#check();
  }

  #check(): void {
    const { leadership, live, memberId, runtime } = this.#options;
    if (!live.isServing || (leadership.isLeader && !this.#hasAppliedEarlierTerms())) return;
    this.#checkedMs = runtime.clock.nowMs();
    const { members } = live.state;
    this.#wasCompacting ||= members.clusterVersion !== undefined && !members.hasLegacyHistory;
    if (this.#proposing || !leadership.isLeader) return;
    const versions = clusterVersionsOf(members, memberId, runtime.peers);
    const version = this.#nextVersion(versions, members);
    if (version !== undefined) this.#propose({ clusterVersionSet: ClusterVersionSet.create({ version }) }, version);
    else if (isDowngraded(versions)) this.#propose({ downgradeInfoSet: DowngradeInfoSet.create() }, versions.cluster);
  }

  /** After a crash or an election, the current version may be in entries not yet applied. */
  #hasAppliedEarlierTerms(): boolean {
    const { consensus, live } = this.#options;
    const { role, term, lastIndex } = consensus.rawNode;
    if (role !== Role.leader) return false;
    // Term 1 holds only the bootstrap configuration, and each leader starts with an empty entry.
    if (term !== this.#inherited.term) this.#inherited = { term, index: term > 2 ? lastIndex - 1 : 0 };
    return live.appliedIndex >= this.#inherited.index;
  }

  /** Returns the version to propose, with its marks, or undefined if nothing should change. */
  #nextVersion(versions: ClusterVersions, members: MembershipStore): string | undefined {
    const decided = decideClusterVersion(versions);
    // The minimum kvd version is included, so that the members of a new cluster need not propose it.
    if (versions.cluster === undefined) return decided && withNeeded(decided, baselineVersion);
    // Neither a canceled downgrade nor a race in the first startup of 0.10.0 makes a store old.
    const isLegacy = members.hasLegacyHistory && !this.#wasCompacting && !isProvablyNew(members);
    if (isLegacy) return decided && withHistoryMark(decided, members);
    const isMarked = withHistoryMark(versions.cluster, members) !== versions.cluster;
    return decided ?? (isMarked ? versions.cluster : undefined);
  }

  /**
   * Proposes in the current term only. If the proposal is rejected or lost, the leader at that time
   * decides again.
   */
  #propose(fields: Partial<InternalRaftRequest>, version: string | undefined): void {
    const { consensus, proposals, runtime } = this.#options;
    const { logger } = runtime;
    this.#proposing = true;
    logger.info('proposing cluster version', {
      version: version && clusterVersionOf(version),
      isDowngradeOver: fields.clusterVersionSet === undefined,
    });
    try {
      proposals.propose(InternalRaftRequest.create(fields), () => (this.#proposing = false), consensus.rawNode.term);
    } catch (error) {
      this.#proposing = false;
      logger.debug('failed to propose the cluster version', { reason: String(error) });
    }
  }

  /**
   * Exports one series per version seen, with the value 1 for the current version, as etcd does.
   */
  #show(version: string | undefined): void {
    if (version === undefined || version === this.#shown) return;
    this.#gauge?.set(0);
    this.#shown = version;
    this.#gauge = this.#options.runtime.meter.gauge({
      name: 'etcd_cluster_version',
      help: "Which version is running. 1 for 'cluster_version' label with current cluster version",
      labels: { cluster_version: shortVersion(version) },
    });
    this.#gauge.set(1);
  }
}
