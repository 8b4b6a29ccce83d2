/**
 * Retains log entries for lagging members so that they can catch up without a snapshot. Otherwise a
 * member that restarts under write load would need a snapshot, and a member that has just received
 * one could need the next, indefinitely. The log is retained from each member's match index, as far
 * as disk space allows.
 *
 * Any member may become the leader, so all of them retain it. Heartbeats carry the first index.
 */
import { type Clock, formatId, type Logger, type MemberId } from '@quorate/base';

/** How long the retention index from the leader's last heartbeat stays valid. */
const reportTtlMs = 30_000;
/** A member counts as caught up if it lags by no more than this much time. */
const caughtUpLagMs = 1_000;
/** A snapshot recipient that makes no progress for this long is treated as unreachable. */
const stallTimeoutMs = 30_000;

export interface LogRetentionOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  readonly isLeader: () => boolean;
  /** Returns all members that the log is replicated to. */
  readonly members: () => readonly MemberId[];
  /**
   * Returns the highest index known to be durable on a member. Undefined if the member is unknown
   * or this member is not the leader.
   */
  readonly matchOf: (id: MemberId) => number | undefined;
  readonly firstIndex: () => number;
  readonly lastIndex: () => number;
}

/** Size of the log from an index up to the last entry that could otherwise be dropped. */
export interface RetainedSizes {
  /** Bytes that would be sent to a member. */
  readonly bytesFrom: (index: number) => number;
  /** Bytes occupied on disk, including earlier entries in the same file. */
  readonly diskBytesFrom: (index: number) => number;
}

/** Limits on the bytes retained for one member. */
export interface RetentionLimits {
  readonly diskBudgetBytes: number;
  /** Limit for a member that is not receiving a snapshot. Beyond it, the member will need one. */
  readonly unreachableBytes: number;
}

interface Receiver {
  /** Index of the snapshot that the member has received or is receiving. */
  readonly snapshotIndex: number;
  /** Set once the snapshot has arrived: the member's match index and when it last changed. */
  following?: { readonly match: number; readonly sinceMs: number };
}

export class LogRetention {
  readonly #options: LogRetentionOptions;
  /** Members that are receiving a snapshot, or have received one and are still catching up. */
  readonly #receivers = new Map<MemberId, Receiver>();
  /** Members for which retention was abandoned, with their match index at that time. */
  readonly #abandoned = new Map<MemberId, number>();
  /** Last index that no member needs, according to the latest leader, which may be this member. */
  #report: { readonly index: number; readonly atMs: number } | undefined;
  /** A recent last index of the log. A member that has reached it counts as caught up. */
  #caughtUpMark = { index: Number.POSITIVE_INFINITY, atMs: 0 };

  constructor(options: LogRetentionOptions) {
    this.#options = options;
  }

  /** Starts retaining the log for `member`, which is being sent a snapshot at `snapshotIndex`. */
  keep(member: MemberId, snapshotIndex: number): void {
    this.#receivers.set(member, { snapshotIndex });
  }

  /** Records that `member` has received its snapshot. It needs the log until it catches up. */
  arrived(member: MemberId): void {
    const receiver = this.#receivers.get(member);
    if (receiver === undefined) return;
    receiver.following = { match: this.#options.matchOf(member) ?? 0, sinceMs: this.#options.clock.nowMs() };
  }

  /** Records that the snapshot transfer to `member` was aborted. */
  release(member: MemberId): void {
    this.#receivers.delete(member);
  }

  /** Records the leader's report that some member needs the log from `index` on. */
  neededFrom(index: number): void {
    this.#report = { index: index - 1, atMs: this.#options.clock.nowMs() };
  }

  /** The first index that some member needs, or 0 if none. The leader sends it in heartbeats. */
  get firstNeeded(): number {
    return this.#report === undefined ? 0 : this.#report.index + 1;
  }

  /** The last index that no member needs, or Infinity if nothing has to be retained. */
  get lastUnneeded(): number {
    const { clock, isLeader, firstIndex } = this.#options;
    if (isLeader()) return this.#lastOfAll();
    const report = this.#report;
    const counts =
      report !== undefined && clock.nowMs() - report.atMs <= reportTtlMs && report.index >= firstIndex() - 1;
    return counts ? report.index : Number.POSITIVE_INFINITY;
  }

  /**
   * The last index that all members have, or 0 if that is unknown. A follower relies on the leader's
   * report, which leaves out members that need a snapshot anyway.
   */
  get lastReplicated(): number {
    const { isLeader, members, matchOf } = this.#options;
    const index = isLeader() ? Math.min(...members().map((id) => matchOf(id) ?? 0)) : this.lastUnneeded;
    return Number.isFinite(index) ? index : 0;
  }

  /** Must be called on every tick. */
  tick(): void {
    const { clock, isLeader, lastIndex } = this.#options;
    if (!isLeader()) {
      this.#receivers.clear();
      this.#abandoned.clear();
      return;
    }
    const nowMs = clock.nowMs();
    if (nowMs - this.#caughtUpMark.atMs >= caughtUpLagMs) {
      for (const [member, receiver] of this.#receivers) {
        if (!this.#isCatchingUp(member, receiver, nowMs)) this.#receivers.delete(member);
      }
      this.#caughtUpMark = { index: lastIndex(), atMs: nowMs };
    }
    const index = this.#lastOfAll();
    this.#report = Number.isFinite(index) ? { index, atMs: nowMs } : undefined;
  }

  /** Stops retaining the log for members that need more than the limits allow. */
  bound({ bytesFrom, diskBytesFrom }: RetainedSizes, { diskBudgetBytes, unreachableBytes }: RetentionLimits): void {
    if (!this.#options.isLeader()) {
      // The leader decides which members to abandon, but it cannot see this member's disk.
      if (diskBytesFrom(this.firstNeeded) > diskBudgetBytes) this.#report = undefined;
      return;
    }
    for (const [member, index] of this.#needs()) {
      const isUnreachable = !this.#receivers.has(member) && bytesFrom(index + 1) > unreachableBytes;
      if (diskBytesFrom(index + 1) > diskBudgetBytes) this.#abandon(member, 'not enough disk space');
      else if (isUnreachable) this.#abandon(member, 'the member has been unreachable for too long');
    }
  }

  /** Abandons all members that need entries up to `index`, which have been lost. */
  lost(index: number): void {
    this.#report = undefined;
    for (const [member, has] of this.#needs()) {
      if (has < index) this.#abandon(member, 'a spill file failed');
    }
  }

  /** Stops all retention without logging a warning. */
  clear(): void {
    this.#receivers.clear();
    this.#report = undefined;
  }

  #isCatchingUp(member: MemberId, receiver: Receiver, nowMs: number): boolean {
    const match = this.#options.matchOf(member);
    if (match === undefined) return false;
    const { following } = receiver;
    if (following === undefined) return true;
    if (match !== following.match) receiver.following = { match, sinceMs: nowMs };
    else if (nowMs - following.sinceMs > stallTimeoutMs) return false;
    return match < this.#caughtUpMark.index;
  }

  #lastOfAll(): number {
    return Math.min(...this.#needs().map(([, index]) => index));
  }

  /** Returns the members that need the log, each with the last index that it does not need. */
  #needs(): (readonly [MemberId, number])[] {
    const { members, matchOf, firstIndex } = this.#options;
    const before = firstIndex() - 1;
    const needs: (readonly [MemberId, number])[] = [];
    for (const member of members()) {
      const match = matchOf(member) ?? 0;
      const receiver = this.#receivers.get(member);
      if (receiver !== undefined) needs.push([member, Math.max(receiver.snapshotIndex, match)]);
      else if (this.#abandoned.get(member) === match) continue;
      // A member that has not responded to this leader yet may need the whole log.
      else if (match === 0) needs.push([member, before]);
      // A member further behind needs compacted entries and will get a snapshot instead.
      else if (match >= before) needs.push([member, match]);
    }
    return needs;
  }

  #abandon(member: MemberId, reason: string): void {
    this.#options.logger.warn('stopped retaining the log for a lagging member; it may need another snapshot', {
      member: formatId(member),
      reason,
    });
    this.#abandoned.set(member, this.#options.matchOf(member) ?? 0);
    this.#receivers.delete(member);
  }
}
