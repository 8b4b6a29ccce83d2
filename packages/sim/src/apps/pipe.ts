/**
 * One direction of a simulated TCP connection. Messages arrive in order, wait while the link is cut
 * or the receiver is paused, and are lost only with the connection.
 */
import { Fifo } from '@quorate/base';
import type { SimProcess } from '../cluster/process.ts';
import type { Scheduler } from '../scheduler.ts';

/** The network path of a pipe. */
export interface Route {
  readonly scheduler: Scheduler;
  readonly isCut: () => boolean;
  readonly delayMs: () => number;
  /** Whether promises settle between any two messages, as on a message port. */
  readonly isPort?: boolean;
}

/** Interval between retransmissions over a cut link. */
const retransmitMs = 200;

export class Pipe {
  readonly #route: Route;
  readonly #arrive: () => void;
  #queue = new Fifo<{ readonly arrivalMs: number; readonly deliver: () => void }>();
  #heldUntilMs = 0;
  #isScheduled = false;

  constructor(route: Route, receiver: SimProcess) {
    this.#route = route;
    this.#arrive = receiver.guard(() => this.#deliver());
  }

  /** Calls `deliver` in the receiver after all earlier messages. */
  send(deliver: () => void): void {
    this.#queue.push({ arrivalMs: this.#route.scheduler.nowMs + this.#route.delayMs(), deliver });
    this.#schedule();
  }

  /** Delivers nothing for `durationMs`. */
  hold(durationMs: number): void {
    this.#heldUntilMs = Math.max(this.#heldUntilMs, this.#route.scheduler.nowMs + durationMs);
  }

  /** Loses the messages in flight. */
  clear(): void {
    this.#queue = new Fifo();
  }

  #schedule(): void {
    const next = this.#queue.peek();
    if (this.#isScheduled || next === undefined) return;
    this.#isScheduled = true;
    const { scheduler } = this.#route;
    scheduler.after(Math.max(next.arrivalMs, this.#heldUntilMs) - scheduler.nowMs, this.#arrive);
  }

  /** Delivers everything that has arrived in one turn, like one read from a socket. */
  #deliver(): void {
    if (this.#route.isCut()) this.hold(retransmitMs);
    // The margin absorbs the rounding of the delay.
    const nowMs = this.#route.scheduler.nowMs + 1e-6;
    while (Math.max(this.#queue.peek()?.arrivalMs ?? Number.POSITIVE_INFINITY, this.#heldUntilMs) <= nowMs) {
      this.#queue.shift()!.deliver();
      if (this.#route.isPort === true) break;
    }
    this.#isScheduled = false;
    this.#schedule();
  }
}
