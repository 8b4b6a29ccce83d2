/**
 * Keeps an adapter's writes of each key in call order, although a set with a TTL first waits for its lease.
 *
 * Invariant: a write is sent only if every later write of its key is unsent or has failed. The handle
 * applies writes in the order in which they are sent, so the last successful call determines the value.
 *
 * A write without a TTL is sent immediately, and a set never waits for the lease of another. A set that
 * has been overtaken is skipped if a later write succeeds, because that write would have replaced its value.
 */
import type { ValueSpace } from '@quorate/client';
import { withTtlLeases } from '@quorate/client/internal';

/** Starts a write. Only the requests that it starts before its first `await` are ordered. */
type Write<Result> = () => Promise<Result>;

export class OrderedWrites {
  readonly #db: ValueSpace;
  /** Holds a key only while one of its sets with a TTL is unsettled, because no other write can be overtaken. */
  readonly #keys = new Map<string, KeyOrder>();
  /** Position of the latest call. Positions start at 1. */
  #position = 0;

  constructor(db: ValueSpace) {
    this.#db = db;
  }

  /** Sends a write of `key` that needs no lease. */
  send<Result>(key: string, write: Write<Result>): Promise<Result> {
    const sent = write();
    this.#keys.get(key)?.track(++this.#position, sent);
    return sent;
  }

  /** Sends a delete of all keys that start with one of `prefixes`. */
  sendClear<Result>(prefixes: readonly string[], write: Write<Result>): Promise<Result> {
    const sent = write();
    const position = ++this.#position;
    for (const [key, order] of this.#keys)
      if (prefixes.some((prefix) => key.startsWith(prefix))) order.track(position, sent);
    return sent;
  }

  /** Calls `write` with a lease that lasts `ttl` seconds, unless a later write of `key` succeeds first. */
  async sendWithTtl(key: string, ttl: number, write: (lease: bigint) => Promise<unknown>): Promise<void> {
    const position = ++this.#position;
    const order = this.#keys.get(key) ?? new KeyOrder();
    this.#keys.set(key, order);
    order.setCount += 1;
    try {
      await withTtlLeases(this.#db, { ttls: [ttl], keys: [key] }, {}, (leases) =>
        order.sendOrSkip(position, () => write(leases.get(ttl)!)),
      );
    } finally {
      order.setCount -= 1;
      if (order.setCount === 0) this.#keys.delete(key);
    }
  }
}

/** Tracks the sent writes of one key by their positions in the call order. */
class KeyOrder {
  /** Number of unsettled sets with a TTL. */
  setCount = 0;
  #inFlightCount = 0;
  /** Position of the last write sent. By the invariant, no write in flight has a higher one. */
  #lastSent = 0;
  /** Highest position of a successful write. */
  #lastSucceeded = 0;
  /** Overtaken sets that have a lease, and wait until a later write has succeeded or no write is in flight. */
  readonly #deferred = new Set<{ readonly position: number; readonly resume: () => void }>();

  /** Records a write that has just been sent. Its caller handles its error. */
  track(position: number, sent: Promise<unknown>): void {
    this.#lastSent = position;
    this.#inFlightCount += 1;
    sent.then(
      () => {
        this.#lastSucceeded = Math.max(this.#lastSucceeded, position);
        this.#onSettled();
      },
      () => this.#onSettled(),
    );
  }

  /** Returns false if the write was skipped. */
  async sendOrSkip(position: number, write: Write<unknown>): Promise<boolean> {
    while (this.#lastSucceeded < position && position < this.#lastSent && this.#inFlightCount > 0)
      await new Promise<void>((resume) => this.#deferred.add({ position, resume }));
    if (position < this.#lastSucceeded) return false;
    const sent = write();
    this.track(position, sent);
    await sent;
    return true;
  }

  /** Resumes only sets that can proceed, so that a burst does not wake each set for every response. */
  #onSettled(): void {
    this.#inFlightCount -= 1;
    const isIdle = this.#inFlightCount === 0;
    // In call order, the remaining sets can all be sent without overtaking each other again.
    const sets = isIdle ? [...this.#deferred].sort((a, b) => a.position - b.position) : this.#deferred;
    for (const set of sets) {
      if (!isIdle && set.position > this.#lastSucceeded) return;
      this.#deferred.delete(set);
      set.resume();
    }
  }
}
