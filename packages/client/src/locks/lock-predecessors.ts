/**
 * Finds and watches single keys ahead of a position in a lock's queue, for waiters that have no
 * copy of the queue. No request returns more than two keys, however many are under the name.
 */
import { sleep } from '@quorate/base';
import { EventEventType, type KeyValue } from '@quorate/proto';
import type { CallOptions } from '../calls/call-options.ts';
import { isTransient } from '../common/error-kinds.ts';
import { ClosedError } from '../common/errors.ts';
import { retryDelayMs } from '../common/retry-delay.ts';
import { within } from '../common/time-limits.ts';
import { type RangeConsumer, RangeFollower, type RangeFollowerOptions } from '../space/range-follower.ts';
import type { Space } from '../space/space.ts';
import { isContender, LockNameConflictError, nameOf, oldest, type QueuePosition } from './lock-queue.ts';
import { SessionExpiredError } from './session.ts';

/** How waiters follow keys: they wait out an outage, but not a rejection. */
export const followOptions: Omit<RangeFollowerOptions, 'prefix' | 'signal'> = {
  readTimeoutMs: 10_000,
  progressIntervalMs: 10_000,
  onProblem: (problem) => {
    if (problem !== undefined && !isTransient(problem)) throw problem;
  },
};

export class Predecessors {
  readonly #space: Space;
  readonly #prefix: Buffer;
  readonly #position: QueuePosition;
  readonly #signal: AbortSignal;

  /** Requests are retried after transient errors until the signal is aborted. */
  constructor(space: Space, prefix: Buffer, position: QueuePosition, signal: AbortSignal) {
    this.#space = space;
    this.#prefix = prefix;
    this.#position = position;
    this.#signal = signal;
  }

  /**
   * Returns the key of the lock's holder, or undefined if the position is at the front. Rejects
   * with LockNameConflictError if an ordinary key is at the front.
   */
  async holder(): Promise<KeyValue | undefined> {
    const front = await this.#read('ASCEND');
    if (front === undefined || isContender(front)) return front;
    throw new LockNameConflictError(nameOf(this.#prefix), front.key.toString());
  }

  /** Resolves when the position may have reached the front. */
  async waitForPrevious(holder: KeyValue): Promise<void> {
    const previous = await this.#read('DESCEND');
    // An ordinary key may never be deleted, and is an error only once it reaches the front.
    if (previous !== undefined) await this.#waitForDeletion(isContender(previous) ? previous : holder);
  }

  /**
   * Returns the oldest or the newest key ahead. Rejects if there is neither one nor the own key.
   */
  async #read(order: 'ASCEND' | 'DESCEND'): Promise<KeyValue | undefined> {
    const { key, revision } = this.#position;
    // The key of a nested lock that shares the revision counts as ahead.
    const range = { ...oldest, order, limit: 2, maxCreateRevision: revision };
    const { kvs } = await this.#retry((call) => this.#space.kv.get(this.#prefix, range, call));
    const other = kvs.find((kv) => !kv.key.equals(key));
    if (other === undefined && kvs[0]?.createRevision !== revision) throw new SessionExpiredError();
    return other;
  }

  async #retry<Result>(request: (call: CallOptions) => Promise<Result>): Promise<Result> {
    const signal = this.#signal;
    for (;;) {
      try {
        return await request({ timeoutMs: followOptions.readTimeoutMs, signal });
      } catch (error) {
        if (signal.aborted || !isTransient(error)) throw error;
        await sleep(this.#space.clock, retryDelayMs(error), signal);
      }
    }
  }

  async #waitForDeletion({ key, createRevision }: KeyValue): Promise<void> {
    const space = this.#space;
    const deleted = new AbortController();
    const consumer: RangeConsumer = {
      load: async (call) => {
        const { kvs, header } = await space.kv.get(key, { keysOnly: true }, call);
        if (kvs[0]?.createRevision !== createRevision) deleted.abort();
        return header;
      },
      apply: (events) => {
        if (events.some(({ type }) => type === EventEventType.DELETE)) deleted.abort();
      },
    };
    const range = { prefix: key, end: Buffer.concat([key, Buffer.alloc(1)]) };
    await within({ clock: space.clock, others: [this.#signal, deleted.signal] }, {}, (signal) =>
      new RangeFollower(space, consumer, { ...followOptions, ...range, signal }).follow(),
    );
    this.#signal.throwIfAborted();
    if (!deleted.signal.aborted) throw new ClosedError();
  }
}
