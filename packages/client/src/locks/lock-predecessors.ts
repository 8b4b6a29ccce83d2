/**
 * Finds and watches single keys ahead of a position in a lock's queue, for waiters that have no
 * copy of the queue. No request returns more than two keys, however many are under the name.
 */
import { sleep } from '@quorate/base';
import { EventEventType, type KeyValue, type ResponseHeader } from '@quorate/proto';
import type { CallOptions } from '../calls/call-options.ts';
import { withStack } from '../common/caller-stack.ts';
import { isTransient } from '../common/error-kinds.ts';
import { ClosedError } from '../common/errors.ts';
import { retryDelayMs } from '../common/retry-delay.ts';
import { within } from '../common/time-limits.ts';
import { type RangeConsumer, RangeFollower, type RangeFollowerOptions } from '../space/range-follower.ts';
import type { Space } from '../space/space.ts';
import { type Contender, oldest, type QueuePosition } from './contender.ts';
import { isContender, LockNameConflictError, nameOf } from './lock-queue.ts';
import { SessionExpiredError } from './session.ts';

/** How waiters follow keys: they wait out an outage, but not a rejection. */
export const followOptions: Omit<RangeFollowerOptions, 'prefix' | 'signal'> = {
  readTimeoutMs: 10_000,
  progressIntervalMs: 10_000,
  onProblem: (problem) => {
    if (problem !== undefined && !isTransient(problem)) throw problem;
  },
};

/** A key ahead of the position, if there is one, and the header of the read that found it. */
interface Found {
  readonly kv: KeyValue | undefined;
  readonly header: ResponseHeader;
}

export class Predecessors {
  readonly #space: Space;
  readonly #isContender: (kv: KeyValue) => boolean;
  readonly #prefix: Buffer;
  readonly #position: QueuePosition;
  readonly #signal: AbortSignal;

  /** Requests are retried after transient errors until the signal is aborted. */
  constructor(
    { space, waitsForAnyKey }: Pick<Contender, 'space' | 'waitsForAnyKey'>,
    prefix: Buffer,
    position: QueuePosition,
    signal: AbortSignal,
  ) {
    this.#space = space;
    this.#isContender = waitsForAnyKey === true ? () => true : isContender;
    this.#prefix = prefix;
    this.#position = position;
    this.#signal = signal;
  }

  /** Rejects with LockNameConflictError if an ordinary key is at the front. */
  async isFirst(): Promise<boolean> {
    return (await this.#holder()).kv === undefined;
  }

  /**
   * Resolves with the header of a read that shows the position at the front. Rejects with
   * SessionExpiredError if its key was deleted or recreated.
   */
  async waitForTurn(): Promise<ResponseHeader> {
    for (;;) {
      const header = await this.waitForPrevious();
      if (header !== undefined) return header;
    }
  }

  /** Waits for the deletion of one key ahead. If there is none, returns the header of the read that shows it. */
  async waitForPrevious(): Promise<ResponseHeader | undefined> {
    const previous = await this.#read('DESCEND');
    // An ordinary key may never be deleted, and is an error only once it reaches the front.
    const { kv, header } =
      previous.kv === undefined || this.#isContender(previous.kv) ? previous : await this.#holder();
    if (kv === undefined) return header;
    await waitForDeletion(this.#space, kv, { foundAt: header, signal: this.#signal });
    return undefined;
  }

  async #holder(): Promise<Found> {
    const front = await this.#read('ASCEND');
    if (front.kv === undefined || this.#isContender(front.kv)) return front;
    throw withStack(new LockNameConflictError(nameOf(this.#prefix), front.kv.key.toString()));
  }

  /**
   * Returns the oldest or the newest key ahead. Rejects if there is neither one nor the own key.
   */
  async #read(order: 'ASCEND' | 'DESCEND'): Promise<Found> {
    const { key, revision } = this.#position;
    // The key of a nested lock that shares the revision counts as ahead.
    const range = { ...oldest, order, limit: 2, maxCreateRevision: revision };
    const { kvs, header } = await this.#retry((call) => this.#space.kv.get(this.#prefix, range, call));
    const other = kvs.find((kv) => !kv.key.equals(key));
    if (other === undefined && kvs[0]?.createRevision !== revision) throw withStack(new SessionExpiredError());
    return { kv: other, header };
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
}

/** Resolves once a key, which the read `foundAt` returned, is deleted. Waits out outages until the signal is aborted. */
export async function waitForDeletion(
  space: Space,
  { key, createRevision }: KeyValue,
  { foundAt, signal }: { readonly foundAt: ResponseHeader; readonly signal: AbortSignal },
): Promise<void> {
  const deleted = new AbortController();
  let loadCount = 0;
  const consumer: RangeConsumer = {
    load: async (call) => {
      if (loadCount++ === 0) return foundAt;
      const { kvs, header } = await space.kv.get(key, { keysOnly: true }, call);
      if (kvs[0]?.createRevision !== createRevision) deleted.abort();
      return header;
    },
    apply: (events) => {
      if (events.some(({ type }) => type === EventEventType.DELETE)) deleted.abort();
    },
  };
  const range = { prefix: key, end: Buffer.concat([key, Buffer.alloc(1)]) };
  await within({ clock: space.clock, others: [signal, deleted.signal] }, {}, (following) =>
    new RangeFollower(space, consumer, { ...followOptions, ...range, signal: following }).follow(),
  );
  signal.throwIfAborted();
  if (!deleted.signal.aborted) throw new ClosedError();
}
