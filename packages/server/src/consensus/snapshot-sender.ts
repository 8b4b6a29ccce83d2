/**
 * Sends snapshots to lagging members and reports the outcome to Raft. Failures are reported with
 * exponential backoff, because Raft requests the next snapshot immediately.
 */
import { type Backoff, backoffDelayMs, type Clock, formatId, type Logger, type MemberId } from '@quorate/base';
import type { Message } from '@quorate/proto';
import type { RawNode } from '@quorate/raft';
import type { LogRetention } from './log-retention.ts';
import type { RaftNode } from './raft-node.ts';
import type { ReplicatedStateMachine } from './replicated-state-machine.ts';

/** Delay between a failed snapshot and the next one to the same member. */
const retryBackoff: Backoff = { initialMs: 500, maxMs: 10_000 };

export interface SnapshotSenderOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly rawNode: Pick<RawNode, 'term' | 'reportSnapshotIndex' | 'reportSnapshot'>;
  readonly node: Pick<RaftNode, 'call'>;
  readonly state: Pick<ReplicatedStateMachine, 'sendSnapshot'>;
  readonly retention: Pick<LogRetention, 'keep' | 'arrived' | 'release'>;
}

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  /** Consecutive failed snapshots by member. */
  readonly #failures = new Map<MemberId, number>();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  /** Sends a snapshot to the recipient of Raft's `message`. */
  async send(message: Message): Promise<void> {
    const { clock, logger, rawNode, state, retention } = this.#options;
    const { to } = message;
    try {
      await state.sendSnapshot(message, {
        onIndex: (index) => {
          retention.keep(to, index);
          this.#inTerm(message, () => rawNode.reportSnapshotIndex(to, index));
        },
        isWanted: () => rawNode.term === message.term,
      });
      this.#failures.delete(to);
      retention.arrived(to);
      this.#inTerm(message, () => rawNode.reportSnapshot(to, true));
    } catch (error) {
      retention.release(to);
      const failures = this.#failures.get(to) ?? 0;
      const pauseMs = backoffDelayMs(retryBackoff, failures);
      this.#failures.set(to, failures + 1);
      logger.warn('failed to send snapshot', { to: formatId(to), reason: String(error), nextInMs: pauseMs });
      clock.after(pauseMs, () => this.#inTerm(message, () => rawNode.reportSnapshot(to, false)));
    }
  }

  /**
   * Runs `fn` only if the term is still that of the message. In a later term, Raft may be waiting
   * for a different snapshot.
   */
  #inTerm({ term }: Message, fn: () => void): void {
    const { node, rawNode } = this.#options;
    node.call(() => {
      if (rawNode.term === term) fn();
    });
  }
}
