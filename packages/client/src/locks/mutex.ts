/** A distributed lock that belongs to a session. */
import { inspect } from 'node:util';
import type { Compare, ResponseHeader } from '@quorate/proto';
import type { Bytes } from '../common/bytes.ts';
import { parseOptions } from '../common/check-options.ts';
import { deadlineError } from '../common/errors.ts';
import { type Limits, limitNames, withDefaultTimeout, within } from '../common/time-limits.ts';
import { traceLock } from '../common/tracing.ts';
import { Predecessors } from './lock-predecessors.ts';
import { ownerCondition, Queue, type QueuePosition, withoutTimeout } from './lock-queue.ts';
import type { Contender } from './session.ts';

/**
 * A distributed lock that one session holds at a time. {@link withLock} is simpler to use. A holder
 * that is paused for longer than its TTL loses the lock without noticing, so guard critical writes
 * with a transaction that includes {@link isOwner}.
 *
 * A failed `lock` or `tryLock`, like an election's `campaign`, can take up to 10 more seconds to
 * remove its key. If its delayed request reaches the cluster within the next 15 minutes and
 * recreates the key, the session deletes it again.
 */
export class Mutex {
  readonly #session: Contender;
  readonly #queue: Queue;
  /** The held position in the queue, until it is known to be deleted. */
  #position: QueuePosition | undefined;
  /**
   * True once `unlock` has started. Another session may acquire the lock before the response
   * arrives.
   */
  #isLeaving = false;
  #header: ResponseHeader | undefined;

  /**
   * Creates a handle for the lock `name`. Handles with the same session and name share ownership.
   */
  constructor(session: Contender, name: Bytes) {
    this.#session = session;
    this.#queue = new Queue(session, name);
  }

  /** The key that represents this session while it holds or waits for the lock. */
  get key(): Buffer {
    return this.#queue.key;
  }

  /** Header of the response that acquired the lock, or undefined before that. */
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

  /** True while this object holds the lock and its session is known to be alive. */
  get isHeld(): boolean {
    return this.#position !== undefined && !this.#isLeaving && this.#session.isAlive;
  }

  /**
   * Acquires the lock, in FIFO order. If the signal is aborted, the timeout passes, the session
   * ends or a request fails, it leaves the queue and rejects with that reason. With `timeoutMs: 0`,
   * it acquires a free lock and rejects for a held one.
   */
  async lock(limits: Limits = {}): Promise<void> {
    const parsed = parseOptions('a call', limits, limitNames);
    if (parsed.timeoutMs === 0) {
      if (await this.tryLock({ signal: parsed.signal })) return;
      throw deadlineError({ endpoint: '', sent: true, explanation: notAcquired(this.#queue.name) });
    }
    await traceLock(this.#queue.name, () => this.acquire(parsed));
  }

  /** Acquires the lock if it is free, and returns whether it did. Rejects without a quorum. */
  tryLock(limits: Limits = {}): Promise<boolean> {
    return traceLock(this.#queue.name, () => this.tryAcquire(limits));
  }

  /** @internal Like {@link lock}, but not traced. */
  acquire(limits: Limits): Promise<true> {
    return this.#acquireOrWithdraw(limits, async (signal) => {
      const position = await this.#queue.enqueue(this.#session.owner ?? '', withoutTimeout(signal));
      // A different earlier position has been lost.
      if (this.#position?.revision !== position.revision) this.#position = undefined;
      const predecessors = new Predecessors(this.#session, this.#queue.prefix, position, signal);
      this.#hold(position, position.isFirst ? position.header : await predecessors.waitForTurn());
      return true as const;
    });
  }

  /** @internal Like {@link tryLock}, but not traced. */
  async tryAcquire(limits: Limits): Promise<boolean> {
    return this.#acquireOrWithdraw(withDefaultTimeout(limits), async (signal) => {
      const position = await this.#queue.enqueue(this.#session.owner ?? '', { signal });
      if (position.isFirst) this.#hold(position, position.header);
      else await this.#queue.release(position, { signal });
      return position.isFirst;
    });
  }

  /**
   * Releases the lock. Rejects if it is not held, but succeeds if the session has lost it. After a
   * failure the lock may still be held: call `unlock` again, or end the session.
   */
  async unlock(limits: Limits = {}): Promise<void> {
    const position = this.#positionOrThrow();
    this.#isLeaving = true;
    await within(this.#session.space, withDefaultTimeout(limits), (signal) =>
      this.#queue.release(position, { signal }),
    );
    // A concurrent `lock` may have acquired a later position.
    if (this.#position?.revision === position.revision) this.#position = undefined;
  }

  /** Releases the lock, if it is held, at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#position !== undefined) await this.unlock();
  }

  /**
   * Returns a transaction comparison that holds while the lock is held. Throws if this object has
   * not acquired the lock, or has released it.
   */
  isOwner(): Compare {
    return ownerCondition(this.#session.space, this.#positionOrThrow());
  }

  async #acquireOrWithdraw<T>(limits: Limits, body: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { space, done } = this.#session;
    const explanation = notAcquired(this.#queue.name);
    return within({ clock: space.clock, others: [done], explanation }, limits, async (signal) => {
      try {
        return await body(signal);
      } catch (error) {
        if (this.#position === undefined || this.#isLeaving) await this.#queue.withdraw();
        throw error;
      }
    });
  }

  #hold(position: QueuePosition, header: ResponseHeader): void {
    this.#position = position;
    this.#header = header;
    this.#isLeaving = false;
  }

  #positionOrThrow(): QueuePosition {
    if (this.#position === undefined) throw new Error('the lock is not held');
    return this.#position;
  }
}

/** Explains a timeout while waiting for the lock `name`. */
export function notAcquired(name: string): string {
  return `the lock ${inspect(name)} was not acquired`;
}
