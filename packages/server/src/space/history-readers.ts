/**
 * Tracks the oldest revision that readers still need: lagging watches, and clients that recently
 * read an old revision, as in a paginated range. Only the leader decides on automatic compaction,
 * so followers report their readers in heartbeat responses.
 */
import type { Clock, MemberId } from '@quorate/base';
import type { Leadership } from '../consensus/leadership.ts';

/** A read holds its revision for one to two such windows. Clients rely on it when they renew the hold of a scan. */
const pageMs = 10_000;
/** How long a member's report stays valid after the member stops responding. */
const reportMs = 10_000;
const firstRevision = 1;

export class HistoryReaders {
  readonly #clock: Clock;
  /** Returns the oldest revision that a lagging watch still has to receive. */
  readonly #oldestMissed: () => number | undefined;
  /** The oldest revisions read in the current and the previous time window. */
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

  /** Records a read at `revision`. */
  read(revision: number): void {
    this.#passTime();
    this.#now = Math.min(this.#now, revision);
  }

  /**
   * Holds all history for as long as a read would, now and after each leader change. The readers of
   * an earlier process or leader are unknown until they renew their holds.
   */
  awaitReaders(leadership: Pick<Leadership, 'onChange'>): void {
    this.read(firstRevision);
    leadership.onChange(() => this.read(firstRevision));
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

  /** Returns the oldest revision needed on any member, or undefined if there is none. */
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
