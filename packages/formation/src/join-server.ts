/**
 * Handles join requests on the leader by executing the steps of join-rules.ts, for one member at a
 * time.
 */

import { formatId, type MemberId, randomId } from '@quorate/base';
import { KvError, PeerJoinResponse } from '@quorate/proto';
import {
  type Consensus,
  caughtUp,
  type JoinRequest,
  type Leadership,
  type LiveState,
  type MemberConfig,
  type ReadIndex,
  type Runtime,
  settingNamesOf,
  voterReplacementId,
} from '@quorate/server';
import type { AbsenceTracker } from './absence-tracker.ts';
import { type Joiner, type JoinStep, nextJoinStep } from './join-rules.ts';
import type { MembershipExecutor, MembershipStep } from './membership-executor.ts';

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
  readonly absences: AbsenceTracker;
  readonly executor: MembershipExecutor;
}

export class JoinServer {
  readonly #options: JoinServerOptions;
  #isBusy = false;

  constructor(options: JoinServerOptions) {
    this.#options = options;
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
    const { reads, leadership, memberId, runtime, executor, live } = this.#options;
    for (;;) {
      await caughtUp(reads);
      if (leadership.leader !== memberId) return PeerJoinResponse.create({ notLeader: true });
      const step = this.#nextStep(joiner);
      if (step.at === 'joined') return PeerJoinResponse.create({ id: step.id });
      if (step.at === 'refuse') return PeerJoinResponse.create({ reason: step.reason, final: step.final });
      const fields = { name: joiner.name, step: step.at, member: 'id' in step ? formatId(step.id) : undefined };
      if (step.at === 'remove') runtime.logger.warn('replacing a member that restarted without its data', fields);
      else runtime.logger.info('admitting a new member', fields);
      await executor.execute(this.#changeFor(step, joiner));
      // The joiner relies on the removal of the member whose votes it has forgotten.
      if (step.at === 'remove') await live.persistRemovals();
    }
  }

  #nextStep(joiner: Joiner): JoinStep {
    const { config } = this.#options;
    const { state } = this.#options.live;
    return nextJoinStep(joiner, {
      members: state.members.records(),
      maxLearners: config.maxLearners,
      names: settingNamesOf(this.#options.runtime),
      isInContact: (id) => (this.#options.absences.absentMs(id) ?? 0) < absenceMs,
      hasLog: (id) => (this.#options.consensus.matchOf(id) ?? 0) > 0,
    });
  }

  #changeFor(step: Change, { name, peerUrls, incarnation }: Joiner): MembershipStep {
    if (step.at === 'mark') return { ...step, at: 'update' };
    if (step.at === 'bind') return { ...step, name, incarnation };
    if (step.at === 'remove') return step;
    const id = step.replacesVoter ? voterReplacementId(randomId(this.#options.runtime.random)) : undefined;
    return { ...step, id, peerUrls };
  }
}
