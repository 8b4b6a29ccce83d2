/**
 * Handles join requests on the leader by executing the steps of join-rules.ts, for one member at a
 * time.
 */

import { formatId, type MemberId, randomId } from '@quorate/base';
import {
  ConfChangeType,
  InternalRaftRequest,
  KvError,
  MemberAttributesSet,
  MemberRemoveRequest,
  PeerJoinResponse,
} from '@quorate/proto';
import { settingNamesOf } from '../common/setting-names.ts';
import type { MemberConfig } from '../config.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { Leadership } from '../consensus/leadership.ts';
import type { ReadIndex } from '../consensus/read-index.ts';
import { caughtUp } from '../consensus/read-index.ts';
import type { ClusterServer } from '../membership/cluster-server.ts';
import type { FeatureGate } from '../membership/feature-gate.ts';
import { voterReplacementId } from '../membership/member-ids.ts';
import type { JoinRequest } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import { type Joiner, type JoinStep, nextJoinStep } from './join-rules.ts';

/**
 * How long a member must be disconnected before it can be replaced, so that a paused process or a
 * brief partition is not mistaken for a lost disk.
 */
const absenceMs = 5_000;

type Change = Exclude<JoinStep, { readonly at: 'joined' | 'refuse' }>;

export interface JoinServerOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly consensus: Consensus;
  readonly leadership: Leadership;
  readonly reads: ReadIndex;
  readonly live: LiveState;
  readonly features: FeatureGate;
}

export class JoinServer {
  readonly #options: JoinServerOptions;
  readonly #cluster: ClusterServer;
  readonly #startedMs: number;
  readonly #lastContactMs = new Map<MemberId, number>();
  #isBusy = false;

  constructor(options: JoinServerOptions, cluster: ClusterServer) {
    this.#options = options;
    this.#cluster = cluster;
    this.#startedMs = options.runtime.clock.nowMs();
    options.consensus.onTick(() => this.#noteContacts());
  }

  /**
   * Returns transient failures in the response instead of rejecting, so that the member retries.
   */
  async join({ name, peerUrls, incarnation, replace }: JoinRequest): Promise<PeerJoinResponse> {
    const { leadership, memberId, runtime } = this.#options;
    if (leadership.leader !== memberId) return PeerJoinResponse.create({ notLeader: true });
    if (this.#isBusy) return PeerJoinResponse.create({ reason: 'another member is being admitted' });
    this.#isBusy = true;
    try {
      return await this.#admit({ name, peerUrls: [...peerUrls].sort(), incarnation, replaces: replace });
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      runtime.logger.debug('cannot admit the joining member yet', { name, reason: error.message });
      return PeerJoinResponse.create({ reason: error.message });
    } finally {
      this.#isBusy = false;
    }
  }

  async #admit(joiner: Joiner): Promise<PeerJoinResponse> {
    const { reads, leadership, memberId, runtime } = this.#options;
    for (;;) {
      await caughtUp(reads);
      if (leadership.leader !== memberId) return PeerJoinResponse.create({ notLeader: true });
      const step = this.#nextStep(joiner);
      if (step.at === 'joined') return PeerJoinResponse.create({ id: step.id });
      if (step.at === 'refuse') return PeerJoinResponse.create({ reason: step.reason, final: step.final });
      const fields = { name: joiner.name, step: step.at, member: 'id' in step ? formatId(step.id) : undefined };
      if (step.at === 'remove') runtime.logger.warn('replacing a member that restarted without its data', fields);
      else runtime.logger.info('admitting a new member', fields);
      await this.#take(step, joiner);
    }
  }

  #nextStep(joiner: Joiner): JoinStep {
    const { config } = this.#options;
    const { state } = this.#options.live;
    return nextJoinStep(joiner, {
      members: state.members.records(),
      maxLearners: config.maxLearners,
      names: settingNamesOf(this.#options.runtime),
      isInContact: (id) => this.#isInContact(id),
      hasLog: (id) => (this.#options.consensus.matchOf(id) ?? 0) > 0,
    });
  }

  async #take(step: Change, { name, peerUrls, incarnation }: Joiner): Promise<void> {
    const cluster = this.#cluster;
    if (step.at === 'mark') {
      await cluster.change(ConfChangeType.CONF_CHANGE_UPDATE_NODE, { id: step.id, peerUrls: [...step.peerUrls] });
    } else if (step.at === 'remove') {
      await cluster.memberRemove(MemberRemoveRequest.create({ id: step.id }));
    } else if (step.at === 'add') {
      const id = step.replacesVoter
        ? voterReplacementId(randomId(this.#options.runtime.random))
        : cluster.newId(peerUrls);
      const learner = { id, peerUrls: [...peerUrls], isLearner: true };
      const { learnersMax } = step;
      await cluster.change(ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE, { ...learner, learnersMax });
    } else {
      const memberAttributesSet = MemberAttributesSet.create({ memberId: step.id, name, incarnation });
      const outcome = await this.#options.features.propose(InternalRaftRequest.create({ memberAttributesSet }));
      if (outcome instanceof KvError) throw outcome;
    }
  }

  #isInContact(id: MemberId): boolean {
    const { memberId, runtime } = this.#options;
    const lastMs = this.#lastContactMs.get(id) ?? this.#startedMs;
    return id === memberId || runtime.clock.nowMs() - lastMs < absenceMs;
  }

  #noteContacts(): void {
    const { runtime } = this.#options;
    const { isServing } = this.#options.live;
    if (!isServing) return;
    const { members } = this.#options.live.state;
    const nowMs = runtime.clock.nowMs();
    for (const id of this.#lastContactMs.keys()) if (!members.has(id)) this.#lastContactMs.delete(id);
    for (const { id } of members.records()) {
      if (runtime.peers.connectedSinceMs(id) !== undefined) this.#lastContactMs.set(id, nowMs);
    }
  }
}
