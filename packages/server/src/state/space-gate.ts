/**
 * Refuses writes when the space quota is used up, raises the NOSPACE alarm, which keeps the whole
 * cluster from growing, and takes it back once there is room. A member that may compact does so
 * before: what does not fit waits until history is gone.
 */
import type { ApplyResult } from '@quorate/apply';
import type { Clock, MemberId } from '@quorate/base';
import { AlarmRequest, AlarmRequestAlarmAction, AlarmType, InternalRaftRequest, KvError } from '@quorate/proto';
import type { Quota } from '@quorate/quota';
import type { Reply } from '@quorate/rpc';
import type { StateMachine } from './state-machine.ts';

export interface SpaceGateOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly quota: Quota;
  readonly isLeader: () => boolean;
  /** False while a received snapshot takes the place of the state. */
  readonly isServing: () => boolean;
  /** The live state; throws KvError while a received snapshot is being put in its place. */
  readonly state: () => Pick<StateMachine, 'alarms' | 'backend' | 'members' | 'store'>;
  /** Calls `done` with the outcome, refusals included. */
  readonly propose: (request: InternalRaftRequest, done: (outcome: ApplyResult | KvError) => void) => void;
  /** Begins to make room, or goes on with it; false when there is none to be made. */
  readonly makeRoom: () => boolean;
  /** Whether the alarm ends by itself. */
  readonly disarms: boolean;
  /** How long a request may wait for room, in milliseconds. */
  readonly timeoutMs: number;
}

/** A request that does not fit. */
interface Waiting {
  readonly cost: number;
  readonly reply: Reply<unknown>;
  /** Makes the request again. */
  readonly retry: () => void;
  readonly untilMs: number;
}

/** How long the leader leaves the alarm of another member to that, and between two such alarms. */
const othersMs = 10_000;
const othersAgainMs = 60_000;

/** Requests that wait for room at a time; beyond it they are refused. */
const waitingMax = 5_000;

export class SpaceGate {
  readonly #options: SpaceGateOptions;
  #waiting: Waiting[] = [];
  /** Whether the alarm is being raised or taken back. */
  #isChangingAlarm = false;
  #isStopped = false;
  #settling: (() => void)[] = [];
  /** Since when another member has an alarm, and when the next such may be taken back. */
  #othersSinceMs: number | undefined;
  #othersAgainMs = 0;

  constructor(options: SpaceGateOptions) {
    this.#options = options;
  }

  /** Whether `cost` fits, here and now, before anything is proposed. Throws KvError. */
  admits(cost: number): boolean {
    const { disarms, memberId, quota, state } = this.#options;
    const { backend, alarms } = state();
    if (!quota.allows(cost, backend.sizeInUseBytes() + backend.stagedBytes)) return false;
    return cost === 0 || !disarms || !alarms.has(memberId, AlarmType.NOSPACE);
  }

  /**
   * Takes a request that was not admitted: calls `retry` when there is room for it. When there is
   * none to be made, raises the alarm on the whole cluster, so that the next write is refused
   * everywhere, and then refuses it. Throws KvError.
   */
  wait(cost: number, reply: Reply<unknown>, retry: () => void): void {
    if (this.#isStopped) throw new KvError('stopped');
    if (this.#waiting.length >= waitingMax) throw new KvError('tooManyRequests');
    const { clock, timeoutMs } = this.#options;
    this.#waiting.push({ cost, reply, retry, untilMs: clock.nowMs() + timeoutMs });
    // Room is being made already for those who wait longer.
    if (this.#waiting.length === 1) this.check();
  }

  /** Looks whether there is room: on every tick, and when rows are gone. */
  check(): void {
    const { clock, isServing, makeRoom, memberId, state } = this.#options;
    if (this.#isStopped || this.#isChangingAlarm || !isServing()) return;
    const over = this.#alarmThatIsOver();
    if (over === undefined && !state().store.isCompacting) this.#settle();
    if (over !== undefined) {
      this.#changeAlarm(AlarmRequestAlarmAction.DEACTIVATE, over, (outcome) => {
        // After a failure there is another try with the next tick.
        if (!(outcome instanceof KvError)) this.check();
      });
      return;
    }
    const isRaised = state().alarms.has(memberId, AlarmType.NOSPACE);
    if (!isRaised) this.#retry();
    if ((!isRaised && this.#waiting.length === 0) || makeRoom()) {
      const nowMs = clock.nowMs();
      this.#refuse(new KvError('noSpace'), ({ untilMs }) => untilMs <= nowMs);
    } else if (isRaised) {
      this.#refuse(new KvError('noSpace'));
    } else {
      const refuse = (): void => this.#refuse(new KvError('noSpace'));
      this.#changeAlarm(AlarmRequestAlarmAction.ACTIVATE, memberId, refuse);
    }
  }

  /**
   * Resolves when all that was compacted is gone, and with it an alarm that ends by itself; also
   * when the member stops.
   */
  settled(): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      this.#settling.push(resolve);
      this.check();
    });
  }

  /** Answers all that wait; nothing is proposed any more. */
  stop(): void {
    this.#isStopped = true;
    this.#settle();
    this.#refuse(new KvError('stopped'));
  }

  /** The member whose alarm has no reason any more, as far as this one can tell. */
  #alarmThatIsOver(): MemberId | undefined {
    const { disarms, isLeader, memberId, quota, state } = this.#options;
    const { alarms, backend, members } = state();
    if (!disarms || !alarms.any(AlarmType.NOSPACE)) {
      this.#othersSinceMs = undefined;
      return undefined;
    }
    const hasRoom = quota.hasHeadroom(backend.sizeInUseBytes());
    if (hasRoom && alarms.has(memberId, AlarmType.NOSPACE)) return memberId;
    if (!isLeader()) return undefined;
    const raised = alarms.list(AlarmType.NOSPACE).map(({ memberID }) => memberID);
    const gone = raised.find((member) => !members.has(member));
    return gone ?? (hasRoom ? this.#alarmOfOthers(raised) : undefined);
  }

  /**
   * Another member takes its alarm back itself, unless it is of an older version, or down. Where
   * the leader has room, that one has it, too, or raises the alarm again.
   */
  #alarmOfOthers(raised: readonly MemberId[]): MemberId | undefined {
    const { clock, memberId } = this.#options;
    const other = raised.find((member) => member !== memberId);
    const nowMs = clock.nowMs();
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

  #refuse(error: KvError, isRefused: (one: Waiting) => boolean = () => true): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const one of waiting) {
      if (isRefused(one)) one.reply.fail(error);
      else this.#waiting.push(one);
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
