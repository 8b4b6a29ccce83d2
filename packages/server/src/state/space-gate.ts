/**
 * Enforces the space quota. When it is exhausted, rejects writes and raises the NOSPACE alarm,
 * which stops the whole cluster from growing, and disarms it once space is free. If compaction is
 * allowed, that is tried first, and writes that do not fit wait for it.
 */
import type { ApplyResult } from '@quorate/apply';
import type { Clock, MemberId } from '@quorate/base';
import {
  AlarmRequest,
  AlarmRequestAlarmAction,
  AlarmType,
  InternalRaftRequest,
  KvError,
  type RequestId,
} from '@quorate/proto';
import type { Quota } from '@quorate/quota';
import type { Reply } from '@quorate/rpc';
import type { StateMachine } from './state-machine.ts';

export interface SpaceGateOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly quota: Quota;
  readonly isLeader: () => boolean;
  /** Returns false while a snapshot is being installed. */
  readonly isServing: () => boolean;
  /** Returns the state machine. Throws KvError while a snapshot is being installed. */
  readonly state: () => Pick<StateMachine, 'alarms' | 'backend' | 'members' | 'store'>;
  /** Proposes `request` and calls `done` with its result or error. */
  readonly propose: (request: InternalRaftRequest, done: (outcome: ApplyResult | KvError) => void) => void;
  /** Starts or continues a compaction. Returns false if no space can be freed. */
  readonly freeSpace: () => boolean;
  /** Whether the alarm is disarmed automatically. */
  readonly disarms: boolean;
  /** How long a request may wait for free space, in milliseconds. */
  readonly timeoutMs: number;
}

/** A request that is waiting for free space. */
interface Waiting {
  readonly cost: number;
  readonly reply: Reply<unknown>;
  /** Submits the request again. */
  readonly retry: () => void;
  readonly untilMs: number;
  readonly id: RequestId | undefined;
}

/** How long the leader waits before disarming another member's alarm, and between attempts. */
const othersMs = 10_000;
const othersAgainMs = 60_000;

/** Maximum number of requests waiting for space. Further requests are rejected. */
const waitingMax = 5_000;

export class SpaceGate {
  readonly #options: SpaceGateOptions;
  #waiting: Waiting[] = [];
  /** Whether a proposal to raise or disarm the alarm is in flight. */
  #isChangingAlarm = false;
  #isStopped = false;
  #settling: (() => void)[] = [];
  /** When another member's alarm was first seen, and the earliest time to disarm another. */
  #othersSinceMs: number | undefined;
  #othersAgainMs = 0;
  #hasFreedForOthers = false;

  constructor(options: SpaceGateOptions) {
    this.#options = options;
  }

  /**
   * Whether a write of `cost` bytes currently fits in this member's quota, or is marked so that it
   * cannot use any space. Throws KvError.
   */
  admits(cost: number, id?: RequestId): boolean {
    if (id?.isOverQuota === true) return true;
    const { disarms, memberId, quota, state } = this.#options;
    const { backend, alarms } = state();
    if (!quota.allows(cost, backend.sizeInUseBytes() + backend.stagedBytes)) return false;
    return cost === 0 || !disarms || !alarms.has(memberId, AlarmType.NOSPACE);
  }

  /**
   * Queues a request that was not admitted, and calls `retry` when it fits. If no space can be
   * freed, first raises the cluster-wide alarm, so that every member rejects the next write, and
   * then fails the request. Throws KvError.
   */
  wait(cost: number, reply: Reply<unknown>, retry: () => void, id?: RequestId): void {
    if (this.#isStopped) throw new KvError('stopped');
    if (this.#waiting.length >= waitingMax) throw new KvError('tooManyRequests');
    const { clock, timeoutMs } = this.#options;
    this.#waiting.push({ cost, reply, retry, id, untilMs: clock.nowMs() + timeoutMs });
    // If other requests were already waiting, space is already being freed.
    if (this.#waiting.length === 1) this.check();
  }

  /** Rechecks the alarm and the waiting requests. Called on every tick and after a compaction. */
  check(): void {
    const { clock, isServing, freeSpace, memberId, state } = this.#options;
    if (this.#isStopped || this.#isChangingAlarm || !isServing()) return;
    this.#freeSpaceForOthers();
    const over = this.#staleAlarm();
    if (over === undefined && !state().store.isCompacting) this.#settle();
    if (over !== undefined) {
      this.#changeAlarm(AlarmRequestAlarmAction.DEACTIVATE, over, (outcome) => {
        // A failure is retried on the next tick.
        if (!(outcome instanceof KvError)) this.check();
      });
      return;
    }
    const isRaised = state().alarms.has(memberId, AlarmType.NOSPACE);
    if (!isRaised) this.#retry();
    if ((!isRaised && this.#waiting.length === 0) || freeSpace()) {
      const nowMs = clock.nowMs();
      this.#endWaits(new KvError('noSpace'), ({ untilMs }) => untilMs <= nowMs);
    } else if (isRaised) {
      this.#endWaits(new KvError('noSpace'));
    } else {
      const reject = (): void => this.#endWaits(new KvError('noSpace'));
      this.#changeAlarm(AlarmRequestAlarmAction.ACTIVATE, memberId, reject);
    }
  }

  /**
   * Resolves when compaction has finished and any self-clearing alarm has been disarmed, or when
   * the member stops.
   */
  settled(): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      this.#settling.push(resolve);
      this.check();
    });
  }

  /** Fails all waiting requests and stops proposing. */
  stop(): void {
    this.#isStopped = true;
    this.#settle();
    this.#endWaits(new KvError('stopped'));
  }

  /**
   * Compacts on behalf of older members, which raise the alarm without trying to compact: once per
   * alarm, and again while the leader is short of space too.
   */
  #freeSpaceForOthers(): void {
    const { freeSpace, quota, state } = this.#options;
    const { backend, members } = state();
    const isNeeded = this.#othersWithAlarm().some((member) => members.has(member));
    if (isNeeded && (!this.#hasFreedForOthers || !quota.hasHeadroom(backend.sizeInUseBytes()))) freeSpace();
    this.#hasFreedForOthers = isNeeded;
  }

  /** Returns the other members that have raised NOSPACE, if this one leads and so acts for them. */
  #othersWithAlarm(): MemberId[] {
    const { isLeader, memberId, state } = this.#options;
    const { alarms } = state();
    if (!alarms.any(AlarmType.NOSPACE) || !isLeader()) return [];
    return alarms
      .list(AlarmType.NOSPACE)
      .map(({ memberID }) => memberID)
      .filter((member) => member !== memberId);
  }

  /** Returns a member whose NOSPACE alarm can be disarmed, judging by local state. */
  #staleAlarm(): MemberId | undefined {
    const { disarms, isLeader, memberId, quota, state } = this.#options;
    const { alarms, backend, members } = state();
    if (!disarms || !alarms.any(AlarmType.NOSPACE)) {
      this.#othersSinceMs = undefined;
      return undefined;
    }
    const hasSpace = quota.hasHeadroom(backend.sizeInUseBytes());
    if (hasSpace && alarms.has(memberId, AlarmType.NOSPACE)) return memberId;
    if (!isLeader()) return undefined;
    const others = this.#othersWithAlarm();
    const gone = others.find((member) => !members.has(member));
    return gone ?? (hasSpace ? this.#ifOverdue(others[0]) : undefined);
  }

  /**
   * Returns `other` if its alarm is overdue. Members disarm their own alarms unless they are
   * down or run an older version. If the leader has space, that member either has it too or will
   * raise the alarm again.
   */
  #ifOverdue(other: MemberId | undefined): MemberId | undefined {
    const nowMs = this.#options.clock.nowMs();
    if (other === undefined) this.#othersSinceMs = undefined;
    else this.#othersSinceMs ??= nowMs;
    if (other === undefined || nowMs < Math.max(this.#othersSinceMs! + othersMs, this.#othersAgainMs)) return undefined;
    this.#othersAgainMs = nowMs + othersAgainMs;
    return other;
  }

  #settle(): void {
    for (const resolve of this.#settling.splice(0)) resolve();
  }

  #retry(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const one of waiting) {
      if (this.admits(one.cost)) one.retry();
      else this.#waiting.push(one);
    }
  }

  /** Fails waiting requests. A retried write that lacks space goes to the log instead. */
  #endWaits(error: KvError, shouldEnd: (one: Waiting) => boolean = () => true): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const one of waiting) {
      if (!shouldEnd(one)) this.#waiting.push(one);
      else if (error.code === 'noSpace' && one.id !== undefined && one.id.attempt > 0) {
        // An earlier attempt may have been applied, so only the log can reject a retry.
        one.id.isOverQuota = true;
        one.retry();
      } else one.reply.fail(error);
    }
  }

  #changeAlarm(action: number, memberID: MemberId, done: (outcome: ApplyResult | KvError) => void): void {
    const alarm = AlarmRequest.create({ action, memberID, alarm: AlarmType.NOSPACE });
    this.#isChangingAlarm = true;
    this.#options.propose(InternalRaftRequest.create({ alarm }), (outcome) => {
      this.#isChangingAlarm = false;
      done(outcome);
    });
  }
}
