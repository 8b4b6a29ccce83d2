/**
 * A hashed timing wheel that tracks all call deadlines of a server with one timer. Each slot is a
 * linked list, so setting and clearing a deadline is O(1). The timer targets the next non-empty
 * slot and is not rescheduled if that slot empties, which is the common case. A deadline never
 * fires early, and is at most one tick later than the clock's own timers.
 */
import type { Clock, Timer } from '@quorate/base';

const tickMs = 4;
const slotCount = 1_024;

/** An object with a deadline. */
export interface Expiring {
  /** Called once when the deadline passes, after it is removed from the wheel. */
  expire(): void;
}

/** A deadline on the wheel. */
export class Deadline implements Timer {
  readonly wheel: DeadlineWheel;
  readonly call: Expiring;
  /** The tick at which the deadline expires. */
  readonly tick: number;
  next: Deadline | undefined = undefined;
  previous: Deadline | undefined = undefined;
  onWheel = true;

  constructor(wheel: DeadlineWheel, call: Expiring, tick: number) {
    this.wheel = wheel;
    this.call = call;
    this.tick = tick;
  }

  cancel(): void {
    this.wheel.clear(this);
  }
}

export class DeadlineWheel {
  private readonly clock: Clock;
  private readonly slots: (Deadline | undefined)[] = new Array<Deadline | undefined>(slotCount).fill(undefined);
  private count = 0;
  /** All deadlines up to this tick have been processed. */
  private doneTick: number;
  private timer: Timer | undefined = undefined;
  /** The tick for which the timer is set. */
  private timerTick = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.clock = clock;
    this.doneTick = Math.floor(clock.nowMs() / tickMs);
  }

  /** Schedules `call` to expire `delayMs` after `nowMs`. */
  set(call: Expiring, nowMs: number, delayMs: number): Deadline {
    const deadline = new Deadline(this, call, Math.max(Math.ceil((nowMs + delayMs) / tickMs), this.doneTick + 1));
    const slot = deadline.tick % slotCount;
    const head = this.slots[slot];
    deadline.next = head;
    if (head !== undefined) head.previous = deadline;
    this.slots[slot] = deadline;
    this.count++;
    if (deadline.tick < this.timerTick) this.wakeAt(Math.min(deadline.tick, this.doneTick + slotCount));
    return deadline;
  }

  /** Removes a deadline. Idempotent. */
  clear(deadline: Deadline): void {
    if (!deadline.onWheel) return;
    if (deadline.previous === undefined) this.slots[deadline.tick % slotCount] = deadline.next;
    else deadline.previous.next = deadline.next;
    if (deadline.next !== undefined) deadline.next.previous = deadline.previous;
    deadline.onWheel = false;
    deadline.next = undefined;
    deadline.previous = undefined;
    this.count--;
  }

  /** Stops the timer without expiring pending deadlines. */
  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.timerTick = Number.POSITIVE_INFINITY;
  }

  private wakeAt(tick: number): void {
    this.timer?.cancel();
    this.timerTick = tick;
    this.timer = this.clock.after(Math.max(0, tick * tickMs - this.clock.nowMs()), () => {
      this.stop();
      this.turnTo(Math.floor(this.clock.nowMs() / tickMs));
      if (this.count > 0 && this.timer === undefined) this.wakeAt(this.nextTick());
    });
  }

  /** Returns the next tick with a non-empty slot, at most one rotation ahead. */
  private nextTick(): number {
    const turnEnd = this.doneTick + slotCount;
    for (let tick = this.doneTick + 1; tick < turnEnd; tick++) {
      if (this.slots[tick % slotCount] !== undefined) return tick;
    }
    return turnEnd;
  }

  /** Expires all deadlines up to `nowTick`. */
  private turnTo(nowTick: number): void {
    const due: Deadline[] = [];
    // After a large clock jump, visit each slot only once.
    const from = Math.max(this.doneTick + 1, nowTick - slotCount + 1);
    for (let tick = from; tick <= nowTick; tick++) {
      for (let deadline = this.slots[tick % slotCount]; deadline !== undefined; deadline = deadline.next) {
        if (deadline.tick <= nowTick) due.push(deadline);
      }
    }
    this.doneTick = Math.max(this.doneTick, nowTick);
    for (const deadline of due) {
      // An earlier callback may have cleared this deadline.
      if (!deadline.onWheel) continue;
      this.clear(deadline);
      deadline.call.expire();
    }
  }
}
