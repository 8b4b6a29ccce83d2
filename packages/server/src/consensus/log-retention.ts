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
const wordMs = 30_000;
/** A member counts as caught up if it lags by no more than this much time. */
const levelMs = 1_000;
/** A snapshot recipient that makes no progress for this long is treated as unreachable. */
const standstillMs = 30_000;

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
  readonly roomBytes: number;
  /** Limit for a member that is not receiving a snapshot. Beyond it, the member will need one. */
  readonly awayBytes: number;
}

interface Receiver {
  /** Index of the snapshot that the member has received or is receiving. */
  readonly stateIndex: number;
  /** Set once the snapshot has arrived: the member's match index and when it last changed. */
  following?: { readonly match: number; readonly sinceMs: number };
}

export class LogRetention {
  readonly #options: LogRetentionOptions;
  /** Members that are receiving a snapshot, or have received one and are still catching up. */
  readonly #receivers = new Map<MemberId, Receiver>();
  /** Members for which retention was abandoned, with their match index at that time. */
  readonly #givenUp = new Map<MemberId, number>();
  /** Last index that no member needs, according to the latest leader, which may be this member. */
  #word: { readonly index: number; readonly atMs: number } | undefined;
  /** A recent last index of the log. A member that has reached it counts as caught up. */
  #level = { index: Number.POSITIVE_INFINITY, atMs: 0 };

  constructor(options: LogRetentionOptions) {
    this.#options = options;
  }

  /** Starts retaining the log for `member`, which is being sent a snapshot at `snapshotIndex`. */
  keep(member: MemberId, stateIndex: number): void {
    this.#receivers.set(member, { stateIndex });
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
    this.#word = { index: index - 1, atMs: this.#options.clock.nowMs() };
  }

  /** The first index that some member needs, or 0 if none. The leader sends it in heartbeats. */
  get firstNeeded(): number {
    return this.#word === undefined ? 0 : this.#word.index + 1;
  }

  /** The last index that no member needs, or Infinity if nothing has to be retained. */
  get lastUnneeded(): number {
    const { clock, isLeader, firstIndex } = this.#options;
    if (isLeader()) return this.#lastOfAll();
    const word = this.#word;
    const counts = word !== undefined && clock.nowMs() - word.atMs <= wordMs && word.index >= firstIndex() - 1;
    return counts ? word.index : Number.POSITIVE_INFINITY;
  }

  /** Must be called on every tick. */
  tick(): void {
    const { clock, isLeader, lastIndex } = this.#options;
    if (!isLeader()) {
      this.#receivers.clear();
      this.#givenUp.clear();
      return;
    }
    const nowMs = clock.nowMs();
    if (nowMs - this.#level.atMs >= levelMs) {
      for (const [member, receiver] of this.#receivers) {
        if (!this.#isCatchingUp(member, receiver, nowMs)) this.#receivers.delete(member);
      }
      this.#level = { index: lastIndex(), atMs: nowMs };
    }
    const index = this.#lastOfAll();
    this.#word = Number.isFinite(index) ? { index, atMs: nowMs } : undefined;
  }

  /** Stops retaining the log for members that need more than the limits allow. */
  bound({ bytesFrom, diskBytesFrom }: RetainedSizes, { roomBytes, awayBytes }: RetentionLimits): void {
    if (!this.#options.isLeader()) {
      // The leader decides which members to abandon, but it cannot see this member's disk.
      if (diskBytesFrom(this.firstNeeded) > roomBytes) this.#word = undefined;
      return;
    }
    for (const [member, index] of this.#lacking()) {
      const isAway = !this.#receivers.has(member) && bytesFrom(index + 1) > awayBytes;
      if (diskBytesFrom(index + 1) > roomBytes) this.#giveUp(member, 'not enough disk space');
      else if (isAway) this.#giveUp(member, 'the member has been unreachable for too long');
    }
  }

  /** Abandons all members that need entries up to `index`, which have been lost. */
  lost(index: number): void {
    this.#word = undefined;
    for (const [member, has] of this.#lacking()) {
      if (has < index) this.#giveUp(member, 'a spill file failed');
    }
  }

  /** Stops all retention without logging a warning. */
  clear(): void {
    this.#receivers.clear();
    this.#word = undefined;
  }

  #isCatchingUp(member: MemberId, receiver: Receiver, nowMs: number): boolean {
    const match = this.#options.matchOf(member);
    if (match === undefined) return false;
    const { following } = receiver;
    if (following === undefined) return true;
    if (match !== following.match) receiver.following = { match, sinceMs: nowMs };
    else if (nowMs - following.sinceMs > standstillMs) return false;
    return match < this.#level.index;
  }

  #lastOfAll(): number {
    return Math.min(...this.#lacking().map(([, index]) => index));
  }

  /** Returns the members that need the log, each with the last index that it does not need. */
  #lacking(): (readonly [MemberId, number])[] {
    const { members, matchOf, firstIndex } = this.#options;
    const before = firstIndex() - 1;
    const lacking: (readonly [MemberId, number])[] = [];
    for (const member of members()) {
      const match = matchOf(member) ?? 0;
      const receiver = this.#receivers.get(member);
      if (receiver !== undefined) lacking.push([member, Math.max(receiver.stateIndex, match)]);
      else if (this.#givenUp.get(member) === match) continue;
      // A member that has not responded to this leader yet may need the whole log.
      else if (match === 0) lacking.push([member, before]);
      // A member further behind needs compacted entries and will get a snapshot instead.
      else if (match >= before) lacking.push([member, match]);
    }
    return lacking;
  }

  #giveUp(member: MemberId, reason: string): void {
    this.#options.logger.warn(
      'stopped retaining the log for a lagging member; it may need another snapshot',
      { member: formatId(member), reason },
    );
    this.#givenUp.set(member, this.#options.matchOf(member) ?? 0);
    this.#receivers.delete(member);
  }
}
