/**
 * Keeps writes in order while their connection changes. A connection orders its own writes, so they
 * wait here only for a connection, or for the writes in flight on the previous one. A `target`
 * identifies a connection. See docs/internals/failover.md.
 */
import type { Clock } from '@quorate/base';
import { LinkedMap } from '../common/linked-map.ts';

/** A write, with the limits of its wait. */
export interface OrderedWrite {
  readonly deadlineMs: number | undefined;
  readonly signal: AbortSignal | undefined;
}

/** The writes in flight on one connection. */
export interface SentWrites {
  readonly target: unknown;
  count: number;
}

interface Waiter {
  readonly write: OrderedWrite;
  wake: (() => void) | undefined;
}

export class WriteOrder {
  readonly #clock: Clock;
  /** The writes that have not been sent. It has no limit, because their callers hold their memory anyway. */
  readonly #waiters = new LinkedMap<OrderedWrite, Waiter>();
  #sent: SentWrites = { target: undefined, count: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get hasWaiters(): boolean {
    return this.#waiters.first !== undefined;
  }

  /** Returns true while writes are in flight on another connection than `target`. */
  isDraining(target: unknown): boolean {
    return this.#sent.count > 0 && this.#sent.target !== target;
  }

  /** Reserves the write's place, until it is admitted or leaves. */
  join(write: OrderedWrite): void {
    this.#waiters.set(write, { write, wake: undefined });
  }

  leave(write: OrderedWrite): void {
    this.#waiters.delete(write);
    this.#waiters.first?.wake?.();
  }

  /** Returns undefined unless it is the write's turn. The caller must then send it, and later pass the result to {@link ended}. */
  admit(write: OrderedWrite, target: unknown): SentWrites | undefined {
    if (!this.#isNext(write, target)) return undefined;
    if (this.hasWaiters) this.leave(write);
    if (this.#sent.target !== target) this.#sent = { target, count: 0 };
    this.#sent.count++;
    return this.#sent;
  }

  ended(sent: SentWrites): void {
    if (--sent.count === 0) this.#waiters.first?.wake?.();
  }

  /** Resolves when it may be the turn of a write that has joined, or when its limits end the wait. */
  turn(write: OrderedWrite, target: unknown): Promise<void> {
    const { deadlineMs, signal } = write;
    if (this.#isNext(write, target) || signal?.aborted === true) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        timer?.cancel();
        signal?.removeEventListener('abort', wake);
        resolve();
      };
      const clock = this.#clock;
      const timer = deadlineMs === undefined ? undefined : clock.after(Math.max(deadlineMs - clock.nowMs(), 0), wake);
      signal?.addEventListener('abort', wake);
      this.#waiters.get(write)!.wake = wake;
    });
  }

  /** Stops waiting for the writes in flight on another connection than `target`. */
  forgetOthers(target: unknown): void {
    if (!this.isDraining(target)) return;
    this.#sent = { target, count: 0 };
    this.#waiters.first?.wake?.();
  }

  #isNext(write: OrderedWrite, target: unknown): boolean {
    return (this.#waiters.first?.write ?? write) === write && !this.isDraining(target);
  }
}
