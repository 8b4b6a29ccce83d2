/** Tracks the current leader, notifies listeners of changes, and classifies request timeouts. */
import {
  type Clock,
  type Counter,
  formatId,
  type Gauge,
  type Logger,
  type MemberId,
  type Meter,
  noMember,
} from '@quorate/base';
import { KvError } from '@quorate/proto';
import type { PeerTransport } from '../peers/peer-transport.ts';

export interface LeadershipOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly electionMs: number;
  readonly peers: Pick<PeerTransport, 'connectedSinceMs'>;
}

export class Leadership {
  readonly #options: LeadershipOptions;
  readonly #changes: Counter;
  readonly #hasLeader: Gauge;
  readonly #isLeader: Gauge;
  #leader: MemberId = noMember;
  /** When the current leader became known. Initially the member's start time. */
  #electedMs: number;
  /** When the leader was last lost, or -Infinity if that has not happened. */
  #lostMs = Number.NEGATIVE_INFINITY;
  readonly #listeners = new Set<(leader: MemberId) => void>();
  /** Callbacks that cancel the pending {@link waitFor} calls. */
  readonly #waits = new Set<() => void>();
  #stopped = false;

  constructor(options: LeadershipOptions) {
    this.#options = options;
    const { meter, clock } = options;
    this.#electedMs = clock.nowMs();
    this.#changes = meter.counter({
      name: 'etcd_server_leader_changes_seen_total',
      help: 'The number of leader changes seen.',
    });
    this.#hasLeader = meter.gauge({
      name: 'etcd_server_has_leader',
      help: 'Whether or not a leader exists. 1 is existence, 0 is not.',
    });
    this.#isLeader = meter.gauge({
      name: 'etcd_server_is_leader',
      help: 'Whether or not this member is a leader. 1 if is, 0 otherwise.',
    });
  }

  /** The leader as seen by this member, or noMember if there is none. */
  get leader(): MemberId {
    return this.#leader;
  }

  /**
   * When the leader was lost. -Infinity if there has never been one, undefined while there is one.
   */
  get leaderlessSinceMs(): number | undefined {
    return this.#leader === noMember ? this.#lostMs : undefined;
  }

  get isLeader(): boolean {
    return this.#leader === this.#options.memberId;
  }

  /** Whether {@link waitFor} no longer waits. A loop around it must end then. */
  get isStopped(): boolean {
    return this.#stopped;
  }

  /** Calls `listener` after every change, with the new leader or noMember. */
  onChange(listener: (leader: MemberId) => void): void {
    this.#listeners.add(listener);
  }

  /**
   * Resolves with true once the leader satisfies `condition`, or with false after `timeoutMs` or
   * when the member stops.
   */
  waitFor(condition: (leader: MemberId) => boolean, timeoutMs: number): Promise<boolean> {
    if (condition(this.#leader)) return Promise.resolve(true);
    if (this.#stopped) return Promise.resolve(false);
    return new Promise((resolve) => {
      const finish = (result: boolean): void => {
        timer.cancel();
        this.#listeners.delete(check);
        this.#waits.delete(giveUp);
        resolve(result);
      };
      const check = (leader: MemberId): void => {
        if (condition(leader)) finish(true);
      };
      const giveUp = (): void => finish(false);
      const timer = this.#options.clock.after(timeoutMs, giveUp);
      this.#listeners.add(check);
      this.#waits.add(giveUp);
    });
  }

  /**
   * Waits for `response` from `leader`, but resolves with undefined as soon as another member
   * becomes leader, so that the caller can retry there. The old leader may hang for longer than it
   * takes to elect a new one.
   */
  unlessSuperseded<T>(leader: MemberId, response: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      const check = (now: MemberId): void => {
        if (now === noMember || now === leader) return;
        this.#listeners.delete(check);
        resolve(undefined);
      };
      this.#listeners.add(check);
      response.then(resolve, reject).finally(() => this.#listeners.delete(check));
    });
  }

  /** Cancels all pending and future waits for a leader. */
  stop(): void {
    this.#stopped = true;
    for (const giveUp of [...this.#waits]) giveUp();
  }

  changed(leader: MemberId): void {
    if (leader === this.#leader) return;
    const { clock, logger } = this.#options;
    const now = clock.nowMs();
    if (leader === noMember) {
      this.#lostMs = now;
      logger.info('lost leader', { leader: formatId(this.#leader) });
    } else {
      logger.info('elected leader', { leader: formatId(leader) });
      this.#electedMs = now;
      this.#changes.add();
    }
    this.#leader = leader;
    this.#hasLeader.set(leader === noMember ? 0 : 1);
    this.#isLeader.set(this.isLeader ? 1 : 0);
    for (const listener of [...this.#listeners]) listener(leader);
  }

  /**
   * Returns the timeout error for a request that started at `startedMs`, distinguishing the same
   * causes as etcd.
   */
  timeoutError(startedMs: number): KvError {
    const { electionMs, peers, memberId } = this.#options;
    if (startedMs > this.#electedMs - 2 * electionMs && startedMs < this.#electedMs) {
      return new KvError('timeoutLeaderFail');
    }
    if (this.#leader === noMember) {
      return new KvError(startedMs <= this.#lostMs ? 'timeoutLeaderFail' : 'timeoutConnectionLost');
    }
    if (this.#leader !== memberId) {
      const since = peers.connectedSinceMs(this.#leader);
      if (since === undefined || since > startedMs) return new KvError('timeoutConnectionLost');
    }
    return new KvError('timeout');
  }
}
