/**
 * A Ready is one batch of work from the Raft core, and its order matters. The caller persists the
 * snapshot, entries and hard state, in that order and with one sync, then sends the messages that
 * depend on them and applies the committed entries. A leader may send its messages first, so that
 * all disks write in parallel.
 *
 * With asynchronous storage writes, the same work is emitted as messages to two local threads. Each
 * message carries the responses to deliver on completion. Each thread works in order, and the next
 * Ready can be taken without waiting.
 */
import type { Entry, HardState, Message, Snapshot } from '@quorate/proto';
import type { Raft } from './raft.ts';
import {
  localAppendThread,
  localApplyThread,
  MessageType,
  newMessage,
  type ReadState,
  type SoftState,
} from './types.ts';

/**
 * A batch of work for the caller. The caller owns the arrays; entries and their data are shared and
 * immutable.
 */
export interface Ready {
  /** Present when leader or role changed. */
  readonly softState: SoftState | undefined;
  /**
   * Present when the term, vote or commit index changed. Write it atomically with `entries` or
   * after them: a torn write may keep entries without it, but a commit index without its entries
   * would look like data loss.
   */
  readonly hardState: HardState | undefined;
  /** Reads confirmed since the last Ready. */
  readonly readStates: readonly ReadState[];
  /** Entries to append to the durable log. */
  readonly entries: Entry[];
  /** A snapshot received from the leader, to persist and install before `entries`. */
  readonly snapshot: Snapshot | undefined;
  /** Entries to apply, in order. They are already durable or included in `entries`. */
  readonly committedEntries: Entry[];
  /**
   * Messages to send. With asynchronous writes, the messages for the two local threads come last.
   */
  readonly messages: Message[];
  /**
   * Whether the entries and hard state must be synced before responses are sent. A commit index
   * change alone needs no sync; a snapshot always does.
   */
  readonly mustSync: boolean;
}

/** Returns whether a write needs a sync, which is true for new entries or a term or vote change. */
export function mustSync(previous: HardState, ready: Pick<Ready, 'hardState' | 'entries' | 'snapshot'>): boolean {
  const { hardState } = ready;
  const promised = hardState !== undefined && (hardState.term !== previous.term || hardState.vote !== previous.vote);
  return promised || ready.entries.length > 0;
}

/** Builds the message for the append thread, or returns undefined if it has no work. */
export function storageAppend(raft: Raft, ready: Ready): Message | undefined {
  const { hardState, entries, snapshot } = ready;
  const responses = raft.messagesAfterAppend;
  if (hardState === undefined && entries.length === 0 && snapshot === undefined && responses.length === 0) {
    return undefined;
  }
  const message = newMessage(MessageType.MSG_STORAGE_APPEND, localAppendThread);
  message.from = raft.id;
  message.entries = entries;
  message.snapshot = snapshot;
  if (hardState !== undefined) {
    message.term = hardState.term;
    message.vote = hardState.vote;
    message.commit = hardState.commit;
  }
  const ack = storageAppendResponse(raft, snapshot);
  message.responses = ack === undefined ? responses : responses.concat(ack);
  return message;
}

/**
 * Builds the acknowledgment that all submitted writes are durable, or returns undefined if none are
 * outstanding. It carries the current term and the last entry of the log, not of this Ready. If it
 * arrives in a later term it is ignored, and the append caused by the term change acknowledges the
 * entries again.
 */
export function storageAppendResponse(raft: Raft, snapshot: Snapshot | undefined): Message | undefined {
  const { log } = raft;
  if (!log.hasPendingEntries() && snapshot === undefined) return undefined;
  const message = newMessage(MessageType.MSG_STORAGE_APPEND_RESP, raft.id);
  message.from = localAppendThread;
  message.term = raft.term;
  message.snapshot = snapshot;
  if (log.hasPendingEntries()) {
    message.index = log.lastIndex();
    message.logTerm = log.lastTerm();
  }
  return message;
}

/** Builds the message for the apply thread. */
export function storageApply(raft: Raft, committedEntries: Entry[]): Message {
  const message = newMessage(MessageType.MSG_STORAGE_APPLY, localApplyThread);
  message.from = raft.id;
  message.entries = committedEntries;
  message.responses = [storageApplyResponse(raft, committedEntries)];
  return message;
}

/** Builds the acknowledgment that entries were applied. It is valid in any term. */
export function storageApplyResponse(raft: Raft, committedEntries: Entry[]): Message {
  const message = newMessage(MessageType.MSG_STORAGE_APPLY_RESP, raft.id);
  message.from = localApplyThread;
  message.entries = committedEntries;
  return message;
}

/** Returns the current leader and role. */
export function softStateOf(raft: Raft): SoftState {
  return { leader: raft.leader, role: raft.role };
}
