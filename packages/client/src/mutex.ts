/**
 * Locks: taking, trying and releasing one; who is next: `lock-queue.ts`; how a loss is noticed:
 * `session.ts`, `keep-alive.ts`.
 */
import { inspect } from 'node:util';
import type { Compare, ResponseHeader } from '@quorate/proto';
import type { Bytes } from './bytes.ts';
import { deadlineError } from './errors.ts';
import { isHeld, patiently, Queue, type QueuePosition } from './lock-queue.ts';
import type { Contender } from './session.ts';
import { type Limits, withDefaultTimeout, within } from './time-limits.ts';

/**
 * A lock that one session at a time holds. {@link withLock} is the simpler form. A holder that was
 * stopped for longer than its lease lives does not know that it lost the lock: what must not happen
 * without it goes into a transaction with {@link isOwner} among its comparisons.
 */
export class Mutex {
  readonly #session: Contender;
  readonly #queue: Queue;
  /** The held position in the queue, until it is known to be deleted. */
  #position: QueuePosition | undefined;
  /**
   * Unlocking has begun: another session may hold the lock already, although the answer is still to
   * come.
   */
  #isLeaving = false;
  #header: ResponseHeader | undefined;

  /** Mutexes of one session with one name are the same lock. */
  constructor(session: Contender, name: Bytes) {
    this.#session = session;
    this.#queue = new Queue(session, name);
  }

  /** The key that stands for the lock while it is held or waited for. */
  get key(): Buffer {
    return this.#queue.key;
  }

  /** Of the answer that gave the lock; undefined before there was one. */
  get header(): ResponseHeader | undefined {
    return this.#header;
  }

  /**
   * The fencing token: higher for each later holder of the lock. Pass it to other systems so that
   * they can reject a former holder. Undefined while the lock is not held.
   */
  get token(): number | undefined {
    return this.#position?.revision;
  }

  /** True while this object holds the lock and its session lives for sure. */
  get isHeld(): boolean {
    return this.#position !== undefined && !this.#isLeaving && this.#session.isAlive;
  }

  /**
   * Resolves when the lock is held, first come, first served. Rejects with the signal's reason, a
   * deadline error, what ended the session, or what a call failed with; by then the position in
   * the queue is given up. With `timeoutMs: 0`, it acquires a free lock and rejects for a held one.
   */
  async lock(limits: Limits = {}): Promise<void> {
    if (limits?.timeoutMs === 0) {
      if (await this.tryLock({ signal: limits.signal })) return;
      throw deadlineError({ endpoint: '', sent: true, explanation: notAcquired(this.#queue.name) });
    }
    await this.#giveUpUnless(limits, async (signal) => {
      const position = await this.#queue.take(this.#session.owner ?? '', patiently(signal));
      // An earlier position that is not this one was lost.
      if (this.#position?.revision !== position.revision) this.#position = undefined;
      if (!position.isFirst) await this.#queue.waitForTurn(position, signal);
      this.#hold(position, position.isFirst ? position.header : await this.#queue.mustStand(position, signal));
    });
  }

  /** Takes the lock if it is free; returns false otherwise. Rejects without a quorum. */
  async tryLock(limits: Limits = {}): Promise<boolean> {
    return this.#giveUpUnless(withDefaultTimeout(limits), async (signal) => {
      const position = await this.#queue.take(this.#session.owner ?? '', { signal });
      if (position.isFirst) this.#hold(position, position.header);
      else await this.#queue.give(position, { signal });
      return position.isFirst;
    });
  }

  /**
   * Gives the lock back. Throws when it is not held, but not when its session has lost it. After a
   * failure it may be given back or not: unlock again, or let the session end.
   */
  async unlock(limits: Limits = {}): Promise<void> {
    const position = this.#mustHold();
    this.#isLeaving = true;
    await within(this.#session.space, withDefaultTimeout(limits), (signal) => this.#queue.give(position, { signal }));
    this.#position = undefined;
  }

  /**
   * A comparison for transactions: true as long as the lock is held. Throws when it is not held as
   * far as is known here.
   */
  isOwner(): Compare {
    return isHeld(this.#mustHold());
  }

  async #giveUpUnless<T>(limits: Limits, body: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { space, done } = this.#session;
    const explanation = notAcquired(this.#queue.name);
    return within({ clock: space.clock, others: [done], explanation }, limits, async (signal) => {
      try {
        return await body(signal);
      } catch (error) {
        if (this.#position === undefined) await this.#queue.withdraw();
        throw error;
      }
    });
  }

  #hold(position: QueuePosition, header: ResponseHeader): void {
    this.#position = position;
    this.#header = header;
    this.#isLeaving = false;
  }

  #mustHold(): QueuePosition {
    if (this.#position === undefined) throw new Error('the lock is not held');
    return this.#position;
  }
}

/** Explains a timeout while waiting for the lock `name`. */
export function notAcquired(name: string): string {
  return `the lock ${inspect(name)} was not acquired`;
}
