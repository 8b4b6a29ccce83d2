/**
 * Starts an election as soon as the leader is known to have failed, for example because its process
 * exited. Plain Raft waits a random one to two election timeouts to avoid split votes.
 */
import { formatId, type MemberId, noMember } from '@quorate/base';
import type { RawNode } from '@quorate/raft';
import type { MemberConfig } from '../config.ts';
import type { Runtime } from '../runtime.ts';
import type { RaftNode } from './raft-node.ts';

export interface EarlyElectionOptions {
  readonly config: Pick<MemberConfig, 'electionMs' | 'heartbeatMs' | 'preVote'>;
  readonly runtime: Pick<Runtime, 'clock' | 'random' | 'logger'>;
  readonly rawNode: Pick<
    RawNode,
    'id' | 'term' | 'vote' | 'leader' | 'hasLeader' | 'isLeaderSilent' | 'learner' | 'forgetLeader' | 'campaign'
  >;
  readonly node: Pick<RaftNode, 'call'>;
}

export class EarlyElection {
  readonly #options: EarlyElectionOptions;

  constructor(options: EarlyElectionOptions) {
    this.#options = options;
  }

  /** Reports that the process of `peer` exited, so there is no need to wait for a timeout. */
  processExited(peer: MemberId): void {
    const { config, rawNode } = this.#options;
    if (peer === rawNode.leader && config.preVote) this.#replaceLeader('its process exited');
  }

  /** Must be called on every Raft tick. */
  tick(): void {
    const { config, rawNode } = this.#options;
    if (rawNode.isLeaderSilent && config.preVote) this.#replaceLeader('no contact for an election timeout');
  }

  /**
   * Forgets the leader and campaigns after a short random delay. If the suspicion is wrong, members
   * that still hear from the leader reject the pre-vote.
   */
  #replaceLeader(reason: string): void {
    const { config, runtime, rawNode, node } = this.#options;
    runtime.logger.info('detected leader failure', { leader: formatId(rawNode.leader), reason });
    node.call(() => rawNode.forgetLeader());
    if (!rawNode.learner) this.#campaignSoon(Math.max(1, Math.floor(config.electionMs / 5)));
  }

  /**
   * Campaigns after a random delay, and retries until there is a leader so that a split vote does
   * not cost a full election timeout. Retries back off because a vote may be waiting on a slow
   * disk. As in plain Raft, a vote for another member restarts the wait, so that its election can
   * finish.
   */
  #campaignSoon(spreadMs: number): void {
    const { config, runtime, rawNode, node } = this.#options;
    if (spreadMs > config.electionMs) return;
    const { term } = rawNode;
    runtime.clock.after(config.heartbeatMs / 2 + runtime.random.below(spreadMs), () => {
      node.call(() => {
        if (rawNode.hasLeader) return;
        const hasVoted = rawNode.term > term && rawNode.vote !== noMember && rawNode.vote !== rawNode.id;
        if (!hasVoted) rawNode.campaign();
        this.#campaignSoon(2 * spreadMs);
      });
    });
  }
}
