/**
 * Sends a snapshot, which `snapshotter.ts` reads out, to a member that lags, again after a failure,
 * and tells raft how it went. A failure is reported after a pause that grows, because raft asks for
 * the next snapshot at once.
 */
import type { Backend } from '@quorate/backend';
import { type Clock, formatId, type Logger, type MemberId } from '@quorate/base';
import type { Message } from '@quorate/proto';
import type { RawNode } from '@quorate/raft';
import type { SnapshotPacing } from '../snapshots/snapshot-pacing.ts';
import type { KeptLog } from './kept-log.ts';
import type { RaftNode } from './raft-node.ts';

/** Pauses between a failed snapshot and the next one to the same member, in milliseconds. */
const retryMs = { first: 500, max: 10_000 };

export interface SnapshotSenderOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly rawNode: Pick<RawNode, 'term' | 'reportSnapshotIndex' | 'reportSnapshot'>;
  readonly node: Pick<RaftNode, 'call'>;
  readonly transfer: Pick<SnapshotPacing, 'send'>;
  readonly keptLog: Pick<KeptLog, 'keep' | 'arrived' | 'release'>;
}

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  /** The next pause of members that the last snapshot did not reach. */
  readonly #pausesMs = new Map<MemberId, number>();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  /** Sends the state of `backend` to the member that raft's `message` is for. */
  async send(message: Message, backend: Backend): Promise<void> {
    const { clock, logger, rawNode, transfer, keptLog } = this.#options;
    const { to } = message;
    try {
      await transfer.send(message, backend, {
        stands: (index) => {
          keptLog.keep(to, index);
          this.#inTerm(message, () => rawNode.reportSnapshotIndex(to, index));
        },
        isWanted: () => rawNode.term === message.term,
      });
      this.#pausesMs.delete(to);
      keptLog.arrived(to);
      this.#inTerm(message, () => rawNode.reportSnapshot(to, true));
    } catch (error) {
      keptLog.release(to);
      const pauseMs = this.#pausesMs.get(to) ?? retryMs.first;
      this.#pausesMs.set(to, Math.min(2 * pauseMs, retryMs.max));
      logger.warn('could not send a snapshot', { to: formatId(to), reason: String(error), nextInMs: pauseMs });
      clock.after(pauseMs, () => this.#inTerm(message, () => rawNode.reportSnapshot(to, false)));
    }
  }

  /**
   * Reports to raft only in the term of the message: in a later one raft may wait for another
   * snapshot.
   */
  #inTerm({ term }: Message, fn: () => void): void {
    const { node, rawNode } = this.#options;
    node.call(() => {
      if (rawNode.term === term) fn();
    });
  }
}
