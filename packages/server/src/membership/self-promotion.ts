/** Requests this learner's promotion once it has caught up (`--auto-promote`). */

import type { MemberId } from '@quorate/base';
import { Deferred, formatId } from '@quorate/base';
import { MemberPromoteRequest } from '@quorate/proto';
import type { MemberConfig } from '../config.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import type { ClusterServer } from './cluster-server.ts';

/** Marker file for a learner that replaces a voter, and so must promote itself. */
export const promotionMarkerName = 'to-be-promoted';

/** Delay between promotion attempts. */
const retryDelayMs = 500;

export interface SelfPromotionOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly consensus: Consensus;
  readonly live: LiveState;
}

export interface SelfPromotion {
  /** Resolves when the member is a voter, or immediately if it does not promote itself. */
  readonly done: Promise<void>;
}

/** Starts requesting promotion if `--auto-promote` is set or this member replaces a voter. */
export async function promoteWhenCaughtUp(
  options: SelfPromotionOptions,
  cluster: ClusterServer,
): Promise<SelfPromotion> {
  const { config, runtime, memberId } = options;
  const { clock, logger, disk } = runtime;
  const isReplacement = await disk.exists(promotionMarkerName);
  if (!isReplacement && !config.autoPromote) return { done: Promise.resolve() };
  const voting = new Deferred<void>();
  let isDone = false;
  let nextMs = 0;
  const send = async (): Promise<void> => {
    try {
      await cluster.memberPromote(MemberPromoteRequest.create({ id: memberId }));
      logger.info('promoted to a voter', { member: formatId(memberId) });
    } catch (error) {
      logger.debug('learner promotion failed; retrying', { reason: String(error) });
    }
    nextMs = clock.nowMs() + retryDelayMs;
  };
  options.consensus.onTick(() => {
    if (isDone || clock.nowMs() < nextMs || !options.live.isServing) return;
    const own = options.live.state.members.get(memberId);
    // The applied state may predate this member's addition.
    if (own === undefined) return;
    if (!own.isLearner) {
      isDone = true;
      voting.resolve();
      if (isReplacement) disk.remove(promotionMarkerName).catch((error: unknown) => options.runtime.onFatal(error));
    } else if (options.live.appliedIndex === options.consensus.rawNode.committedIndex) {
      nextMs = Number.POSITIVE_INFINITY;
      void send();
    }
  });
  return { done: voting.promise };
}
