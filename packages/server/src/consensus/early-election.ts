/**
 * Starts an election as soon as the leader is known to be lost, such as when its process has ended.
 * Raft alone waits for between one and two election time-outs, each member for another time, so
 * that not all ask for votes at once.
 */
import { formatId, type MemberId } from '@quorate/base';
import type { RawNode } from '@quorate/raft';
import type { MemberConfig } from '../config.ts';
import type { Runtime } from '../runtime.ts';
import type { RaftNode } from './raft-node.ts';

export interface EarlyElectionOptions {
  readonly config: Pick<MemberConfig, 'electionMs' | 'heartbeatMs' | 'preVote'>;
  readonly runtime: Pick<Runtime, 'clock' | 'random' | 'logger'>;
  readonly rawNode: Pick<RawNode, 'leader' | 'hasLeader' | 'isLeaderSilent' | 'learner' | 'forgetLeader' | 'campaign'>;
  readonly node: Pick<RaftNode, 'call'>;
}

export class EarlyElection {
  readonly #options: EarlyElectionOptions;

  constructor(options: EarlyElectionOptions) {
    this.#options = options;
  }

  /** The process of `peer` has ended: its silence would prove nothing more. */
  processEnded(peer: MemberId): void {
    const { config, rawNode } = this.#options;
    if (peer === rawNode.leader && config.preVote) this.#replaceLeader('its process exited');
  }

  /** To be called on every tick of raft. */
  tick(): void {
    const { config, rawNode } = this.#options;
    if (rawNode.isLeaderSilent && config.preVote) this.#replaceLeader('no contact for an election timeout');
  }

  /**
   * Everyone who noticed stops to hold on to the leader, and after a moment, each after another,
   * asks for votes. A member that noticed wrongly is refused by those who still hear the leader
   * (pre-vote).
   */
  #replaceLeader(reason: string): void {
    const { config, runtime, rawNode, node } = this.#options;
    runtime.logger.info('detected leader failure', { leader: formatId(rawNode.leader), reason });
    node.call(() => rawNode.forgetLeader());
    if (!rawNode.learner) this.#campaignSoon(Math.max(1, Math.floor(config.electionMs / 5)));
  }

  /**
   * Two that ask for votes at once may both fail, and would wait for an election time-out then. So
   * each asks again while nobody leads, after ever longer pauses: a vote may wait for a slow disk.
   */
  #campaignSoon(spreadMs: number): void {
    const { config, runtime, rawNode, node } = this.#options;
    if (spreadMs > config.electionMs) return;
    runtime.clock.after(config.heartbeatMs / 2 + runtime.random.below(spreadMs), () => {
      node.call(() => {
        if (rawNode.hasLeader) return;
        rawNode.campaign();
        this.#campaignSoon(2 * spreadMs);
      });
    });
  }
}
