/**
 * Who still needs old revisions: watches that lag behind, and callers who read one a moment ago, as
 * those do who read a long range page by page. Only the leader decides on automatic compaction, so
 * followers report their readers in heartbeat responses.
 */
import type { Clock, MemberId } from '@quorate/base';

/**
 * How long another page may take, in milliseconds; what is older counts for twice as long at most.
 */
const pageMs = 10_000;
/** How long the report of a member counts after it stops responding. */
const reportMs = 10_000;

export class HistoryReaders {
  readonly #clock: Clock;
  /** The oldest revision that a watch still has to be given. */
  readonly #oldestMissed: () => number | undefined;
  /** The oldest revisions that were read in this stretch of time and in the one before. */
  #now = Number.POSITIVE_INFINITY;
  #before = Number.POSITIVE_INFINITY;
  #untilMs = 0;
  /** `#oldestMissed` at the last tick: heartbeats are too frequent to recompute it. */
  #missedAtTick = Number.POSITIVE_INFINITY;
  readonly #reports = new Map<MemberId, { readonly revision: number; readonly atMs: number }>();

  constructor(clock: Clock, oldestMissed: () => number | undefined) {
    this.#clock = clock;
    this.#oldestMissed = oldestMissed;
  }

  /** Somebody reads at `revision`. */
  read(revision: number): void {
    this.#passTime();
    this.#now = Math.min(this.#now, revision);
  }

  /** Refreshes the report of this member and expires those of others. */
  tick(): void {
    this.#passTime();
    this.#missedAtTick = this.#oldestMissed() ?? Number.POSITIVE_INFINITY;
    const nowMs = this.#clock.nowMs();
    for (const [member, { atMs }] of this.#reports) if (nowMs - atMs > reportMs) this.#reports.delete(member);
  }

  /** The oldest revision that readers on this member need, for the leader; 0 for none. */
  get report(): number {
    const oldest = Math.min(this.#now, this.#before, this.#missedAtTick);
    return oldest === Number.POSITIVE_INFINITY ? 0 : oldest;
  }

  /** Records the {@link report} of another member. */
  reported(member: MemberId, revision: number): void {
    if (revision === 0) this.#reports.delete(member);
    else this.#reports.set(member, { revision, atMs: this.#clock.nowMs() });
  }

  /** The oldest revision that is needed on any member; undefined when there is none. */
  oldest(): number | undefined {
    this.#passTime();
    let oldest = Math.min(this.#now, this.#before, this.#oldestMissed() ?? Number.POSITIVE_INFINITY);
    for (const { revision } of this.#reports.values()) oldest = Math.min(oldest, revision);
    return oldest === Number.POSITIVE_INFINITY ? undefined : oldest;
  }

  #passTime(): void {
    const nowMs = this.#clock.nowMs();
    if (nowMs < this.#untilMs) return;
    this.#before = nowMs < this.#untilMs + pageMs ? this.#now : Number.POSITIVE_INFINITY;
    this.#now = Number.POSITIVE_INFINITY;
    this.#untilMs = nowMs + pageMs;
  }
}
