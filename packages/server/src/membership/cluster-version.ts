/**
 * Collects the members' versions on the leader and proposes the cluster version. The version is
 * stored in the replicated membership and reported by `/version` and the metrics. It increases once
 * all members are upgraded, and decreases only during a downgrade.
 */

import { withHistoryMark } from '@quorate/apply';
import type { MemberId } from '@quorate/base';
import { type Gauge, noMember } from '@quorate/base';
import { ClusterVersionSet, DowngradeInfoSet, InternalRaftRequest } from '@quorate/proto';
import { etcdVersion } from '../common/etcd-versions.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { Leadership } from '../consensus/leadership.ts';
import type { Proposals } from '../consensus/proposals.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import { type ClusterVersions, decideClusterVersion, isDowngraded, shortVersion } from './etcd-version-rules.ts';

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

export class ClusterVersion {
  readonly #options: ClusterVersionOptions;
  /** Last index of the log that an earlier process wrote; 0 for a new member. */
  readonly #recoveredIndex: number;
  #proposing = false;
  #checkedMs = Number.NEGATIVE_INFINITY;
  /** The version currently exported in the metrics. */
  #shown: string | undefined;
  #gauge: Gauge | undefined;

  constructor(options: ClusterVersionOptions) {
    this.#options = options;
    const { term, lastIndex } = options.consensus.rawNode;
    // Term 1 holds only the bootstrap configuration.
    this.#recoveredIndex = term > 1 ? lastIndex : 0;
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
    const options = this.#options;
    // After a crash, the current version may be in the part of the log that is not applied yet.
    if (options.live.appliedIndex < Math.min(this.#recoveredIndex, options.consensus.rawNode.lastIndex)) return;
    this.#checkedMs = options.runtime.clock.nowMs();
    if (!options.live.isServing || this.#proposing || !options.leadership.isLeader) return;
    const fields = this.#versions();
    const version = decideClusterVersion(fields);
    if (version !== undefined) {
      const clusterVersionSet = ClusterVersionSet.create({
        version: withHistoryMark(version, options.live.state.members),
      });
      this.#propose({ clusterVersionSet }, version);
    } else if (isDowngraded(fields)) this.#propose({ downgradeInfoSet: DowngradeInfoSet.create() }, fields.cluster);
  }

  #versions(): ClusterVersions {
    const { memberId, runtime } = this.#options;
    const { state } = this.#options.live;
    const { members } = state;
    const servers = members.records().map(({ id }) => (id === memberId ? etcdVersion : runtime.peers.versionOf(id)));
    return { cluster: members.clusterVersion, downgrade: members.downgrade, servers };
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
      version,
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
