/**
 * The leader's view of one follower: how far its log matches (`match`), the next index to send
 * (`next`), whether sending is paused, and its replication state.
 *
 *   probe      match is unknown: send one append at a time until a response locates it
 *   replicate  pipeline appends optimistically, bounded by the in-flight window
 *   snapshot   the follower needs compacted entries: send nothing until the snapshot status is
 *              reported or the follower catches up without it
 *
 * Entries are sent once. While an append is unacknowledged, a follower that responds to heartbeats
 * gets one empty append per heartbeat interval, whose response shows whether the entries arrived.
 *
 * Invariant: match < next. In replicate, entries in [match + 1, next) are in flight. In snapshot,
 * next = pendingSnapshot + 1.
 */
import { invariant } from '@quorate/base';
import type { Inflights } from './inflights.ts';

/** Replication states of a follower. */
export const ProgressState = { probe: 0, replicate: 1, snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

/** A read-only view of a member's progress, for status and membership decisions. */
export interface ProgressView {
  /** Highest index known to be on the member's disk. */
  readonly match: number;
  /** Next index to send. */
  readonly next: number;
  readonly state: ProgressState;
  /** Whether sending is paused until a response arrives. */
  readonly paused: boolean;
  /** Index of the snapshot being sent; 0 when none is. */
  readonly pendingSnapshot: number;
  /** Whether the member was heard from since the last quorum check. */
  readonly recentActive: boolean;
  readonly learner: boolean;
  /** Number of unacknowledged appends. */
  readonly inflight: number;
  /** Payload bytes of unacknowledged appends. */
  readonly inflightBytes: number;
  /** Whether the in-flight window is full. */
  readonly inflightFull: boolean;
}

export interface ProgressInit {
  readonly match: number;
  readonly next: number;
  readonly learner: boolean;
  readonly recentActive: boolean;
  readonly inflights: Inflights;
}

export class Progress {
  match: number;
  next: number;
  state: ProgressState = ProgressState.probe;
  pendingSnapshot = 0;
  recentActive: boolean;
  /**
   * Set while a probe is outstanding or the window is full. Cleared by a response or
   * {@link takeRetry}.
   */
  flowPaused = false;
  learner: boolean;
  readonly inflights: Inflights;
  /** True until an append is sent in the current heartbeat interval. */
  #retryDue = true;
  /** Whether a probe carrying any pending entries was sent and is not known to be lost. */
  #isProbed = false;
  /**
   * Highest commit index sent, lowered when the message was probably lost. Determines whether an
   * idle follower still needs a commit update.
   */
  #sentCommit = 0;

  constructor(init: ProgressInit) {
    this.match = init.match;
    this.next = init.next;
    this.learner = init.learner;
    this.recentActive = init.recentActive;
    this.inflights = init.inflights;
  }

  /** Returns a copy for trying out configuration changes. It shares the in-flight window. */
  clone(): Progress {
    const copy = new Progress(this);
    copy.state = this.state;
    copy.pendingSnapshot = this.pendingSnapshot;
    copy.flowPaused = this.flowPaused;
    copy.#retryDue = this.#retryDue;
    copy.#isProbed = this.#isProbed;
    copy.#sentCommit = this.#sentCommit;
    return copy;
  }

  /** Whether appends must wait. */
  get paused(): boolean {
    return this.state === ProgressState.snapshot || this.flowPaused;
  }

  /**
   * Whether the next append may carry entries. If not, an empty append is sent, whose response
   * restarts replication in case all in-flight messages were lost.
   */
  get canSendEntries(): boolean {
    return this.state === ProgressState.replicate ? !this.inflights.full : !this.#isProbed;
  }

  /** Starts a new heartbeat interval. */
  startHeartbeatInterval(): void {
    this.#retryDue = true;
  }

  /**
   * Allows a retry of an unacknowledged append after a heartbeat response. Returns true at most
   * once per heartbeat interval, because reads cause hundreds of heartbeat responses per second,
   * and a follower that stalled responds to many heartbeats in a burst.
   */
  takeRetry(): boolean {
    if (!this.#retryDue) return false;
    this.#retryDue = false;
    this.flowPaused = false;
    return true;
  }

  /** Treats in-flight appends as lost, so the follower is probed before more entries are sent. */
  lostInFlight(): void {
    if (this.state === ProgressState.replicate) this.becomeProbe();
    this.#isProbed = false;
  }

  /**
   * Pauses sending until the next heartbeat interval or until the follower reports its position.
   */
  pause(): void {
    this.flowPaused = true;
    this.#retryDue = false;
  }

  becomeProbe(): void {
    // After a successful snapshot, probe right after the snapshot index.
    const next = Math.max(this.match, this.pendingSnapshot) + 1;
    this.#reset(ProgressState.probe);
    this.next = next;
    this.#sentCommit = Math.min(this.#sentCommit, next - 1);
  }

  becomeReplicate(): void {
    this.#reset(ProgressState.replicate);
    this.next = this.match + 1;
  }

  /** Enters snapshot state for a snapshot at `index`. */
  becomeSnapshot(index: number): void {
    this.#reset(ProgressState.snapshot);
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.#sentCommit = index;
  }

  /** Records an append of `count` entries and `bytes` payload bytes, starting at `next`. */
  sentEntries(count: number, bytes: number): void {
    this.#retryDue = false;
    switch (this.state) {
      case ProgressState.replicate:
        if (count > 0) {
          this.next += count;
          this.inflights.add(this.next - 1, bytes);
        }
        // The message that fills the window, or an empty one sent while it is full, acts as a
        // probe.
        this.flowPaused = this.inflights.full;
        return;
      case ProgressState.probe:
        this.#isProbed = true;
        this.flowPaused = true;
        return;
      case ProgressState.snapshot:
        invariant(false, 'append sent to a member in snapshot state');
    }
  }

  /** Records the commit index that was just sent. */
  sentCommit(index: number): void {
    this.#sentCommit = index;
  }

  /** Returns whether sending commit index `index` could advance the follower's commit index. */
  canBumpCommit(index: number): boolean {
    return index > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  /**
   * Records that the follower acknowledged entries up to `index`. Returns false if that is stale.
   */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.flowPaused = false;
    return true;
  }

  /**
   * Lowers `next` after the follower rejected the append following index `rejected` and suggested
   * that the logs may match at `hint`. Returns false if the rejection is stale.
   */
  maybeDecreaseTo(rejected: number, hint: number): boolean {
    if (this.state === ProgressState.snapshot) return false;
    if (this.state === ProgressState.replicate) {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
    } else {
      // Probes are sent one at a time, so a response to any but the last one is stale.
      if (rejected !== this.next - 1) return false;
      this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
      this.flowPaused = false;
      this.#isProbed = false;
    }
    this.#sentCommit = Math.min(this.#sentCommit, this.next - 1);
    return true;
  }

  view(): ProgressView {
    return {
      match: this.match,
      next: this.next,
      state: this.state,
      paused: this.paused,
      pendingSnapshot: this.pendingSnapshot,
      recentActive: this.recentActive,
      learner: this.learner,
      inflight: this.inflights.count,
      inflightBytes: this.inflights.bytes,
      inflightFull: this.inflights.full,
    };
  }

  #reset(state: ProgressState): void {
    this.state = state;
    this.flowPaused = false;
    this.#retryDue = true;
    this.#isProbed = false;
    this.pendingSnapshot = 0;
    this.inflights.reset();
  }
}
