/** Executes the membership changes that join-rules.ts and seat-rules.ts decide on. */
import { type MemberId, unreachable } from '@quorate/base';
import { ConfChangeType, InternalRaftRequest, KvError, MemberAttributesSet } from '@quorate/proto';
import { type ClusterServer, checkAutomaticChange, type FeatureGate, type MembershipChanges } from '@quorate/server';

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
  readonly changes: MembershipChanges;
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
   * the change would cost the quorum, and `proposalDropped` if another change came first. The
   * caller must await nothing between deciding on `step` and this call.
   */
  async execute(step: MembershipStep): Promise<void> {
    const { changes } = this.#options;
    switch (step.at) {
      case 'add': {
        const { peerUrls, id = this.#cluster.newId(peerUrls), learnersMax } = step;
        const learner = { id, peerUrls: [...peerUrls], isLearner: true, learnersMax };
        await changes.proposeNow({ type: ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE, record: learner });
        return;
      }
      case 'bind': {
        const { id: memberId, name, incarnation } = step;
        const memberAttributesSet = MemberAttributesSet.create({ memberId, name, incarnation });
        const outcome = await this.#options.features.propose(InternalRaftRequest.create({ memberAttributesSet }));
        if (outcome instanceof KvError) throw outcome;
        return;
      }
      case 'update': {
        const record = { id: step.id, peerUrls: [...step.peerUrls] };
        await changes.proposeNow({ type: ConfChangeType.CONF_CHANGE_UPDATE_NODE, record });
        return;
      }
      case 'promote':
        checkAutomaticChange(changes.view(), 'promote', step.id);
        await changes.proposeNow({
          type: ConfChangeType.CONF_CHANGE_ADD_NODE,
          record: { id: step.id, isPromote: true },
        });
        return;
      case 'remove':
        checkAutomaticChange(changes.view(), 'remove', step.id);
        await changes.proposeNow({ type: ConfChangeType.CONF_CHANGE_REMOVE_NODE, record: { id: step.id } });
        return;
      default:
        unreachable(step);
    }
  }
}
