/**
 * A pool of memory that connections share fairly. Its counters change only through a
 * {@link Reservation}, so they always equal the sum of what the reservations' owners hold.
 */
import { type Clock, debugAssert, type Timer } from '@quorate/base';

/** How often waiting shares are checked for progress. */
export const stallCheckMs = 2_000;

/** Memory that one owner holds. The owner releases it by resizing it to 0. */
export class Reservation {
  private counter: Counter;
  private size = 0;

  constructor(counter: Counter) {
    this.counter = counter;
  }

  get bytes(): number {
    return this.size;
  }

  /** Returns the bytes that this reservation holds in `counter`. */
  bytesIn(counter: Counter): number {
    return counter === this.counter ? this.size : 0;
  }

  /** Sets the size without checking that it fits, and moves the reservation to `counter`. */
  resize(bytes: number, counter: Counter = this.counter): void {
    debugAssert(bytes >= 0, 'reservation has a negative size');
    const kept = this.bytesIn(counter);
    if (kept !== this.size) addTo(this.counter, -this.size);
    this.counter = counter;
    this.size = bytes;
    if (bytes !== kept) addTo(counter, bytes - kept);
  }
}

/** Not exported, so that other modules can change a counter only through a reservation. */
let addTo: (counter: Counter, bytes: number) => void;

/** The sum of some reservations. */
export class Counter {
  #bytes = 0;

  static {
    addTo = (counter, bytes) => {
      counter.#bytes += bytes;
      debugAssert(counter.#bytes > -1, 'more memory released than reserved');
      counter.changed(bytes);
    };
  }

  get usedBytes(): number {
    return this.#bytes;
  }

  protected changed(_bytes: number): void {}
}

/** Work that waits until its bytes fit. */
export interface Waiter {
  readonly bytes: number;
  /** The memory that it occupies while it waits. */
  readonly queuedBytes: number;
  /** Called once `bytes` fit. It must reserve them before it returns. */
  start(): void;
}

export interface PoolSize {
  readonly capacityBytes: number;
  /** What a share may always hold, so that light clients never wait. */
  readonly lightBytes: number;
}

/**
 * Aborts the calls whose client has made no progress since the previous check. `othersWait` tells
 * whether the memory is needed by another connection.
 */
export type EvictStalled = (pool: Pool, othersWait: boolean) => void;

/** Waiters start in order within a share, and round-robin among the shares that have capacity. */
export class Pool extends Counter {
  size: PoolSize = { capacityBytes: 0, lightBytes: 0 };
  /** The shares with waiters, in the order of their turns. */
  protected readonly waiting: Set<Share> = new Set();
  /** The shares that are not light. */
  readonly #heavy = new Set<Share>();
  readonly #clock: Clock;
  #peakBytes = 0;
  #isWakeDue = false;
  #check: Timer | undefined;

  /** Counts the memory of work that has not been admitted. */
  readonly queue: Counter = new Counter();

  constructor(clock: Clock) {
    super();
    this.#clock = clock;
  }

  /** The memory of admitted and waiting work. */
  get totalBytes(): number {
    return this.usedBytes + this.queue.usedBytes;
  }

  get hasWaiters(): boolean {
    return this.waiting.size > 0;
  }

  get waiterCount(): number {
    let count = 0;
    for (const share of this.waiting) count += share.waiterCount;
    return count;
  }

  hasWaitersOutside(share: Share): boolean {
    return this.waiting.size > (this.waiting.has(share) ? 1 : 0);
  }

  resize(size: PoolSize): void {
    this.size = size;
    this.#wake();
  }

  /** Returns the highest {@link usedBytes} since the previous call. */
  takePeakBytes(): number {
    const peakBytes = this.#peakBytes;
    this.#peakBytes = this.usedBytes;
    return peakBytes;
  }

  /**
   * Returns whether `share` may exchange `heldBytes` for `bytes`. It must leave as much free as it
   * then holds, so one connection gets half of the pool, and n connections leave 1/(n + 1) of it
   * free. A larger item counts as a quarter of the pool, so that it does not need an idle member.
   */
  fits(share: Share, bytes: number, heldBytes: number): boolean {
    const { capacityBytes, lightBytes } = this.size;
    const ownBytes = share.usedBytes - heldBytes;
    if (ownBytes + bytes <= lightBytes) return true;
    return ownBytes + 2 * Math.min(bytes, capacityBytes / 4) <= capacityBytes - this.usedBytes + heldBytes;
  }

  /**
   * Returns whether a stalled `share` may start an item that does not fit. Busy connections may never
   * leave enough free for it, so the pool exceeds its capacity by at most that one item.
   */
  admitsStalled(share: Share): boolean {
    return share.usedBytes <= this.size.lightBytes && this.usedBytes < this.size.capacityBytes;
  }

  /** Records that the usage of `share` has changed by `bytes`. */
  shareChanged(share: Share, bytes: number): void {
    const { lightBytes } = this.size;
    if (this.usedBytes > this.#peakBytes) this.#peakBytes = this.usedBytes;
    if (share.usedBytes > lightBytes) this.#heavy.add(share);
    else if (share.usedBytes - bytes > lightBytes) this.#heavy.delete(share);
    if (bytes < 0) this.#wake();
  }

  /** Records that the waiters of `share` have changed. With `wasServed`, it takes the last turn. */
  waitersChanged(share: Share, wasServed: boolean): void {
    if (wasServed || !share.hasWaiters) this.waiting.delete(share);
    if (share.hasWaiters) this.waiting.add(share);
    if (this.hasWaiters) {
      this.#wake();
      return;
    }
    this.#check?.cancel();
    this.#check = undefined;
  }

  /** Starts the waiters that fit in a later turn, because bytes are also released during apply. */
  #wake(): void {
    if (this.waiting.size === 0) return;
    this.#check ??= this.#clock.after(stallCheckMs, () => this.checkProgress());
    if (this.#isWakeDue) return;
    this.#isWakeDue = true;
    this.#clock.soon(this.#startWaiters);
  }

  readonly #startWaiters = (): void => {
    this.#isWakeDue = false;
    const turns = [...this.waiting];
    // Waiters that are added on the way get their turn later, which bounds this loop.
    let left = this.waiterCount;
    for (const share of turns) if (left > 0 && share.startNext() && --left > 0) turns.push(share);
  };

  protected checkProgress(): void {
    this.#check = undefined;
    const stalled = [...this.waiting].filter((share) => share.checkStalled());
    for (const share of stalled.length > 0 ? [...this.#heavy] : [])
      share.evictStalled(this, stalled.length > 1 || stalled[0] !== share);
    this.#wake();
  }
}

/**
 * A pool whose items can be as large as the pool itself, or larger. Such an item needs an empty
 * pool, so later ones must not overtake it.
 *
 * The capacity bounds the garbage of items that come and go. Slow downloads produce none, so once
 * they have blocked the pool for a check, they count only toward {@link limitBytes}.
 */
export class LargeItemPool extends Pool {
  limitBytes = 0;
  #slowBytes = 0;
  #hasGrown = false;

  override fits(share: Share, bytes: number, heldBytes: number): boolean {
    if (heldBytes === 0 && (this.#firstInLine() ?? share) !== share) return false;
    const { capacityBytes } = this.size;
    const otherBytes = this.usedBytes - heldBytes;
    if (otherBytes > 0 && otherBytes + bytes > this.limitBytes) return false;
    const ownBytes = share.usedBytes - heldBytes;
    return ownBytes + Math.min(bytes, capacityBytes) <= capacityBytes - otherBytes + this.#slowBytes;
  }

  /** The first in line gets its turn anyway. */
  override admitsStalled(): boolean {
    return false;
  }

  protected override changed(bytes: number): void {
    this.#hasGrown ||= bytes > 0;
    this.#slowBytes = Math.min(this.#slowBytes, this.usedBytes);
  }

  protected override checkProgress(): void {
    if (!this.#hasGrown) this.#slowBytes = this.usedBytes;
    this.#hasGrown = false;
    super.checkProgress();
  }

  /** Skips the shares that hold memory, which may be waiting for their own slow client. */
  #firstInLine(): Share | undefined {
    for (const share of this.waiting) if (share.usedBytes === 0) return share;
    return undefined;
  }
}

/** One connection's part of a pool. It needs no closing: the pool refers to it only while in use. */
export class Share extends Counter {
  readonly pool: Pool;
  readonly evictStalled: EvictStalled;
  #queuedBytes = 0;
  #waiters: Set<Waiter> | undefined;
  /** Number of checks since a waiter last started. */
  #idleChecks = 0;

  constructor(pool: Pool, evictStalled: EvictStalled) {
    super();
    this.pool = pool;
    this.evictStalled = evictStalled;
  }

  /** The memory of its admitted and waiting work. */
  get totalBytes(): number {
    return this.usedBytes + this.#queuedBytes;
  }

  get waiterCount(): number {
    return this.#waiters?.size ?? 0;
  }

  get hasWaiters(): boolean {
    return this.#waiters !== undefined;
  }

  /** Queues `waiter`, which starts in a later turn unless it is canceled. */
  wait(waiter: Waiter): void {
    if (this.#waiters === undefined) this.#idleChecks = 0;
    this.#waiters ??= new Set();
    this.#waiters.add(waiter);
    this.#queue(waiter.queuedBytes, false);
  }

  /** Removes `waiter`, if it is waiting. */
  cancel(waiter: Waiter): void {
    this.#remove(waiter, false);
  }

  /** Starts the first waiter if it fits, and returns whether it did. For the pool. */
  startNext(): boolean {
    const [waiter] = this.#waiters ?? [];
    if (waiter === undefined) return false;
    if (!this.pool.fits(this, waiter.bytes, 0) && !(this.#isStalled && this.pool.admitsStalled(this))) return false;
    this.#idleChecks = 0;
    this.#remove(waiter, true);
    waiter.start();
    return true;
  }

  /** Returns whether no waiter has started since the previous check. For the pool. */
  checkStalled(): boolean {
    this.#idleChecks++;
    return this.#isStalled;
  }

  get #isStalled(): boolean {
    return this.#idleChecks > 1;
  }

  protected override changed(bytes: number): void {
    addTo(this.pool, bytes);
    this.pool.shareChanged(this, bytes);
  }

  #remove(waiter: Waiter, wasServed: boolean): void {
    if (this.#waiters?.delete(waiter) !== true) return;
    if (this.#waiters.size === 0) this.#waiters = undefined;
    this.#queue(-waiter.queuedBytes, wasServed);
  }

  #queue(bytes: number, wasServed: boolean): void {
    this.#queuedBytes += bytes;
    debugAssert(this.hasWaiters || this.#queuedBytes === 0, 'share without waiters holds queued memory');
    addTo(this.pool.queue, bytes);
    this.pool.waitersChanged(this, wasServed);
  }
}
