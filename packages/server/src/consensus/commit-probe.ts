/**
 * Tells whether this leader's log has stopped committing, as when a quorum of followers have full
 * disks. They still respond to heartbeats, so the leader stays in office.
 */
import { type RawNode, Role } from '@quorate/raft';

type Log = Pick<RawNode, 'committedIndex' | 'lastIndex' | 'propose' | 'role'>;

export class CommitProbe {
  readonly #log: Log;
  readonly #electionMs: number;
  /** The commit index at the last tick. */
  #committedIndex = 0;
  /** The last tick at which no entry was waiting, or the commit index had advanced. */
  #progressMs = 0;
  #isStalled = false;
  #isRequested = false;

  constructor(log: Log, electionMs: number) {
    this.#log = log;
    this.#electionMs = electionMs;
  }

  /**
   * Returns whether an entry has waited for half an election timeout without any commit. An idle log
   * shows nothing, so the next tick adds an empty entry to it, whose fate a later call reports.
   */
  check(): boolean {
    this.#isRequested = true;
    return this.#isStalled;
  }

  tick(nowMs: number): void {
    const { committedIndex, lastIndex, role } = this.#log;
    const isLeader = role === Role.leader;
    const isIdle = committedIndex === lastIndex;
    if (!isLeader || isIdle || committedIndex !== this.#committedIndex) this.#progressMs = nowMs;
    this.#committedIndex = committedIndex;
    this.#isStalled = nowMs - this.#progressMs > this.#electionMs / 2;
    if (this.#isRequested && isLeader && isIdle) this.#log.propose(Buffer.alloc(0));
    this.#isRequested = false;
  }
}
