/**
 * Keeps the log for members that lag. Without these entries they would need a whole state: one that
 * restarts under writes, and one that is being sent a state another as soon as it has it, for ever
 * if the writes go on. The log is kept from what such a member has, as far as the disk has room.
 *
 * Each member keeps it, since each may lead next: the leader's heartbeats say from where on.
 */
import { type Clock, formatId, type Logger, type MemberId } from '@quorate/base';

/** Milliseconds for which the last word of a leader counts. */
const wordMs = 30_000;
/** Milliseconds of writes that a level member may lack. */
const levelMs = 1_000;
/** Milliseconds after which a member that took a state, and then nothing more, counts as away. */
const standstillMs = 30_000;

export interface LogRetentionOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  readonly isLeader: () => boolean;
  /** All members that are sent the log. */
  readonly members: () => readonly MemberId[];
  /**
   * Highest index known to be on the disk of a member; undefined for strangers, and when this
   * member does not lead.
   */
  readonly matchOf: (id: MemberId) => number | undefined;
  readonly firstIndex: () => number;
  readonly lastIndex: () => number;
}

/** Size of the log from an index up to the last entry that could otherwise be dropped. */
export interface RetainedSizes {
  /** What a member would be sent. */
  readonly bytesFrom: (index: number) => number;
  /** What it occupies on disk, including earlier entries that share a file with it. */
  readonly diskBytesFrom: (index: number) => number;
}

/** Bytes that may be kept for one member. */
export interface RetentionLimits {
  readonly roomBytes: number;
  /** For a member that is not being sent a state: it is sent one when it lacks more. */
  readonly awayBytes: number;
}

interface Receiver {
  /** It has, or is being sent, what the entries up to here did. */
  readonly stateIndex: number;
  /** Once it has its state, what it lacks is in the log: what it had of that, and since when. */
  following?: { readonly match: number; readonly sinceMs: number };
}

export class LogRetention {
  readonly #options: LogRetentionOptions;
  /** Members that are being sent a state, or were and are not level yet. */
  readonly #receivers = new Map<MemberId, Receiver>();
  /** What members had when they were given up. */
  readonly #givenUp = new Map<MemberId, number>();
  /** Last index that no member needs, by the word of the last leader: perhaps this member. */
  #word: { readonly index: number; readonly atMs: number } | undefined;
  /** What a level member has: the end of the log a while ago. */
  #level = { index: Number.POSITIVE_INFINITY, atMs: 0 };

  constructor(options: LogRetentionOptions) {
    this.#options = options;
  }

  /** A state that stands at `stateIndex` is being sent to `member`. */
  keep(member: MemberId, stateIndex: number): void {
    this.#receivers.set(member, { stateIndex });
  }

  /** The state of `member` arrived: it needs the log until it is level. */
  arrived(member: MemberId): void {
    const receiver = this.#receivers.get(member);
    if (receiver === undefined) return;
    receiver.following = { match: this.#options.matchOf(member) ?? 0, sinceMs: this.#options.clock.nowMs() };
  }

  /** `member` is not being sent a state any more. */
  release(member: MemberId): void {
    this.#receivers.delete(member);
  }

  /** The leader says that some member needs the log from `index` on. */
  neededFrom(index: number): void {
    this.#word = { index: index - 1, atMs: this.#options.clock.nowMs() };
  }

  /** What this member says when it leads: the first index that some member needs; 0 for none. */
  get firstNeeded(): number {
    return this.#word === undefined ? 0 : this.#word.index + 1;
  }

  /** Last index that no member needs; infinite when none of them needs anything. */
  get lastUnneeded(): number {
    const { clock, isLeader, firstIndex } = this.#options;
    if (isLeader()) return this.#lastOfAll();
    const word = this.#word;
    const counts = word !== undefined && clock.nowMs() - word.atMs <= wordMs && word.index >= firstIndex() - 1;
    return counts ? word.index : Number.POSITIVE_INFINITY;
  }

  /** To be called all the time. */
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
      // The leader judges who is away for too long, but this disk is ours.
      if (diskBytesFrom(this.firstNeeded) > roomBytes) this.#word = undefined;
      return;
    }
    for (const [member, index] of this.#lacking()) {
      const isAway = !this.#receivers.has(member) && bytesFrom(index + 1) > awayBytes;
      if (diskBytesFrom(index + 1) > roomBytes) this.#giveUp(member, 'not enough disk space');
      else if (isAway) this.#giveUp(member, 'the member has been unreachable for too long');
    }
  }

  /** Gives up all members that need entries up to `index`, because these are lost. */
  lost(index: number): void {
    this.#word = undefined;
    for (const [member, has] of this.#lacking()) {
      if (has < index) this.#giveUp(member, 'a spill file failed');
    }
  }

  /** Keeps nothing any more, without a report. */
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

  /** Members that are sent the log, each with the last index that it does not need. */
  #lacking(): (readonly [MemberId, number])[] {
    const { members, matchOf, firstIndex } = this.#options;
    const before = firstIndex() - 1;
    const lacking: (readonly [MemberId, number])[] = [];
    for (const member of members()) {
      const match = matchOf(member) ?? 0;
      const receiver = this.#receivers.get(member);
      if (receiver !== undefined) lacking.push([member, Math.max(receiver.stateIndex, match)]);
      else if (this.#givenUp.get(member) === match) continue;
      // A member that has not answered this leader yet may need anything of the log.
      else if (match === 0) lacking.push([member, before]);
      // Else it needs entries that are gone, and will be sent a state.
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
