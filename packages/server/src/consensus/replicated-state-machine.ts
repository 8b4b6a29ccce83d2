/** The interface through which consensus sees the state machine. */
import type { Key, MemberId } from '@quorate/base';
import type { ConfState, Entry, LogHistory, Message } from '@quorate/proto';

export interface ReplicatedStateMachine {
  /** Highest index whose effect is visible to reads. */
  readonly appliedIndex: number;
  /** The history of the applied entries. It stays available while no state is open. */
  readonly appliedHistory: LogHistory;
  /** Whether any client is watching for applied changes. */
  readonly hasWatchers: boolean;
  /** Whether the state's disk appears to be hung. */
  readonly isStalled: boolean;
  /**
   * Applies committed entries in order. Returns false if it has not finished: the next turn then
   * passes the same entries again. Throws FatalError.
   */
  apply(entries: readonly Entry[]): boolean;
  /**
   * Persists the applied state so that the log can be compacted. Unless `isUrgent`, it waits for
   * the next scheduled commit.
   */
  snapshot(isUrgent: boolean): LocalSnapshot;
  /** Streams the state to the recipient of raft's `message`. Rejects if the transfer fails. */
  sendSnapshot(message: Message, hooks: SendHooks): Promise<void>;
  /** Durably replaces the state with the snapshot that was received for `index`. */
  restore(index: number): Promise<void>;
}

/** The applied state on which read leases depend. */
export interface ReadLeaseState extends Pick<ReplicatedStateMachine, 'appliedIndex'> {
  /** Whether the member has the `localReads` attribute. False while no state is open. */
  hasLocalReads(id: MemberId): boolean;
  /** Returns the members that have the attribute. The state must be open. */
  localReaders(): MemberId[];
  /** Returns the lease of `key` as a read would see it, or 0n. The state must be open. */
  leaseOf(key: Key): bigint;
}

/** The store on disk serves as the local snapshot, so taking one copies nothing. */
export interface LocalSnapshot {
  /** Resolves with the index that is durable, or with undefined if the state was closed first. */
  readonly durableIndex: Promise<number | undefined>;
  confState(): ConfState;
  sizeBytes(): number;
}

export interface SendHooks {
  /** Called once with the index of the snapshot, before its first chunk is sent. */
  readonly onIndex: (index: number) => void;
  /** Called before each chunk. Returning false cancels the transfer. */
  readonly isWanted: () => boolean;
}
