/**
 * A clock for testing applications that embed a member. It runs in real time and can be advanced,
 * so that tests need not wait for leases to expire.
 */
import { AsyncResource } from 'node:async_hooks';
import { inspect } from 'node:util';
import { type Clock, nextTurn, type Timer } from '@quorate/base';
import { nodeClock } from '@quorate/runtime';

interface Pending {
  readonly atMs: number;
  readonly fn: () => void;
  /** The async context that started the timer. */
  readonly scope: AsyncResource;
  /** The real timer, which fires if the clock is not advanced first. */
  timer: Timer;
  isUnreferenced?: true;
}

/** The clock advances in at least 1,000 steps of at most one second. A day takes a few seconds. */
const stepsMin = 1_000;
const stepMsMax = 1_000;
/** Event loop turns per step, in which the member finishes the work that timers started. */
const turnsPerStep = 8;

/**
 * A clock that tests can advance, for use with an in-memory member.
 *
 * @example
 * ```ts
 * const clock = new TestClock();
 * const db = await open({ inMemory: true, clock });
 * await db.text.put('token', 'abc', { ttl: 60 });
 * await clock.advance(62_000);
 * await db.text.get('token'); // undefined
 * ```
 */
export class TestClock implements Clock {
  readonly #pending = new Set<Pending>();
  #aheadMs = 0;

  /** Returns monotonic milliseconds since an arbitrary origin. */
  nowMs(): number {
    return nodeClock.nowMs() + this.#aheadMs;
  }

  /** Returns milliseconds since the Unix epoch, plus the time by which the clock was advanced. */
  wallMs(): number {
    return nodeClock.wallMs() + this.#aheadMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const pending: Pending = {
      atMs: this.nowMs() + delayMs,
      fn,
      scope: new AsyncResource('QuorateTestTimer'),
      timer: nodeClock.after(delayMs, () => this.#fire(pending)),
    };
    this.#pending.add(pending);
    return {
      cancel: () => {
        pending.timer.cancel();
        this.#pending.delete(pending);
      },
      unref: () => {
        pending.isUnreferenced = true;
        pending.timer.unref?.();
      },
    };
  }

  soon(fn: () => void): void {
    nodeClock.soon(fn);
  }

  /**
   * Advances the clock by `ms`, in steps of `ms / 1000` or one second, whichever is shorter. Each
   * step fires the due timers in order, so a repeating timer fires at most once per step. A lease
   * is deleted one or two seconds after its TTL.
   */
  async advance(ms: number): Promise<void> {
    if (!Number.isFinite(ms)) throw new TypeError(`advance takes milliseconds, not ${inspect(ms)}`);
    const untilMs = this.nowMs() + ms;
    const stepMs = Math.min(ms / stepsMin, stepMsMax);
    for (;;) {
      for (let turn = 0; turn < turnsPerStep; turn++) await nextTurn(nodeClock);
      const leftMs = untilMs - this.nowMs();
      if (leftMs <= 0) break;
      this.#aheadMs += Math.min(stepMs, leftMs);
      this.#fireDue();
    }
    // Rearm the remaining timers, which are now due sooner in real time.
    for (const pending of this.#pending) {
      pending.timer.cancel();
      pending.timer = nodeClock.after(pending.atMs - this.nowMs(), () => this.#fire(pending));
      if (pending.isUnreferenced) pending.timer.unref?.();
    }
  }

  /** Fires the due timers. Any timers that they start wait for the next step. */
  #fireDue(): void {
    const nowMs = this.nowMs();
    const due = [...this.#pending].filter(({ atMs }) => atMs <= nowMs).sort((a, b) => a.atMs - b.atMs);
    for (const pending of due) this.#fire(pending);
  }

  #fire(pending: Pending): void {
    pending.timer.cancel();
    if (this.#pending.delete(pending)) pending.scope.runInAsyncScope(pending.fn);
  }
}
