/**
 * Keeps the writes of a client with one endpoint in order while its connection is replaced. A
 * connection orders its own writes, so they wait here only for a connection, or for the writes in
 * flight on the previous one. See docs/internals/failover.md.
 */
import type { Clock } from '@quorate/base';
import { LinkedMap } from '../common/linked-map.ts';
import type { Channel } from '../transport/channel.ts';

/** A write, with the limits of its wait. */
export interface OrderedWrite {
  readonly deadlineMs: number | undefined;
  readonly signal: AbortSignal | undefined;
}

interface Waiter {
  readonly write: OrderedWrite;
  wake: (() => void) | undefined;
}

export class WriteOrder {
  readonly #clock: Clock;
  /** The writes that have not been sent. It has no limit, because their callers hold their memory anyway. */
  readonly #waiters = new LinkedMap<OrderedWrite, Waiter>();
  /** The writes in flight, except those that {@link release} has forgotten. */
  #inFlight = new Set<OrderedWrite>();
  /** Set while the writes in flight are on a previous connection, with its channel if that was replaced. */
  #draining: { readonly replaced: Channel | undefined } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get hasWaiters(): boolean {
    return this.#waiters.first !== undefined;
  }

  get isDraining(): boolean {
    return this.#draining !== undefined;
  }

  /** Reserves the write's place, until it is admitted or leaves. */
  join(write: OrderedWrite): void {
    this.#waiters.set(write, { write, wake: undefined });
  }

  leave(write: OrderedWrite): void {
    this.#waiters.delete(write);
    if (!this.isDraining) this.#waiters.first?.wake?.();
  }

  /** Returns true if it is the write's turn. The caller must then send it, and later call {@link ended}. */
  admit(write: OrderedWrite): boolean {
    if (!this.#isNext(write)) return false;
    if (this.hasWaiters) this.leave(write);
    this.#inFlight.add(write);
    return true;
  }

  ended(write: OrderedWrite): void {
    if (this.#inFlight.delete(write) && this.#inFlight.size === 0) this.release();
  }

  /** Resolves when it is the turn of a write that has joined, or when its limits end the wait. */
  turn(write: OrderedWrite): Promise<void> {
    const { deadlineMs, signal } = write;
    if (this.#isNext(write) || signal?.aborted === true) return Promise.resolve();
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

  /**
   * Holds new writes until those in flight have ended. Only then does it close the `replaced` channel,
   * which would otherwise reject the writes that it has queued.
   */
  drain(replaced?: Channel): void {
    if (this.#inFlight.size === 0 || this.isDraining) replaced?.close();
    else this.#draining = { replaced };
  }

  /** Stops waiting for the writes on the previous connection. */
  release(): void {
    if (this.#draining === undefined) return;
    this.#draining.replaced?.close();
    this.#draining = undefined;
    this.#inFlight.clear();
    this.#waiters.first?.wake?.();
  }

  #isNext(write: OrderedWrite): boolean {
    return !this.isDraining && (this.#waiters.first?.write ?? write) === write;
  }
}
