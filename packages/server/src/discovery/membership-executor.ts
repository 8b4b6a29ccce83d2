/** Executes the membership changes that join-rules.ts and seat-rules.ts decide on. */
import { type MemberId, unreachable } from '@quorate/base';
import { ConfChangeType, InternalRaftRequest, KvError, MemberAttributesSet } from '@quorate/proto';
import { checkAutomaticChange } from '../membership/cluster-rules.ts';
import type { ClusterServer } from '../membership/cluster-server.ts';
import type { FeatureGate } from '../membership/feature-gate.ts';
import type { LiveState } from '../state/live-state.ts';

export type MembershipStep =
  /** Adds a learner. Default `id`: one that is derived from the URLs. */
  | {
      readonly at: 'add';
      readonly id?: MemberId | undefined;
      readonly peerUrls: readonly string[];
      readonly learnersMax: number;
    }
  /** Ties a learner's ID to a data directory, so that no other one can use it. */
  | { readonly at: 'bind'; readonly id: MemberId; readonly name: string; readonly incarnation: bigint }
  | { readonly at: 'update'; readonly id: MemberId; readonly peerUrls: readonly string[] }
  | { readonly at: 'promote' | 'remove'; readonly id: MemberId };

export interface MembershipExecutorOptions {
  readonly features: FeatureGate;
  readonly live: LiveState;
}

export class MembershipExecutor {
  readonly #options: MembershipExecutorOptions;
  readonly #cluster: ClusterServer;

  constructor(options: MembershipExecutorOptions, cluster: ClusterServer) {
    this.#options = options;
    this.#cluster = cluster;
  }

  /**
   * Resolves when this member has applied the change. Rejects with KvError, which is `unhealthy` if
   * the change would cost the quorum.
   */
  async execute(step: MembershipStep): Promise<void> {
    const cluster = this.#cluster;
    switch (step.at) {
      case 'add': {
        const { peerUrls, id = cluster.newId(peerUrls), learnersMax } = step;
        const learner = { id, peerUrls: [...peerUrls], isLearner: true, learnersMax };
        await cluster.change(ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE, learner);
        return;
      }
      case 'bind': {
        const { id: memberId, name, incarnation } = step;
        const memberAttributesSet = MemberAttributesSet.create({ memberId, name, incarnation });
        const outcome = await this.#options.features.propose(InternalRaftRequest.create({ memberAttributesSet }));
        if (outcome instanceof KvError) throw outcome;
        return;
      }
      case 'update':
        await cluster.change(ConfChangeType.CONF_CHANGE_UPDATE_NODE, { id: step.id, peerUrls: [...step.peerUrls] });
        return;
      case 'promote':
        await cluster.change(ConfChangeType.CONF_CHANGE_ADD_NODE, { id: step.id, isPromote: true }, (view) =>
          checkAutomaticChange(view, 'promote', step.id),
        );
        return;
      case 'remove':
        await cluster.change(ConfChangeType.CONF_CHANGE_REMOVE_NODE, { id: step.id }, (view) =>
          checkAutomaticChange(view, 'remove', step.id),
        );
        return;
      default:
        unreachable(step);
    }
  }
}
