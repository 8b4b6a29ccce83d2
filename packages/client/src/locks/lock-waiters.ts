/**
 * The `withLock` calls of one client that wait for one lock. They share a copy of the lock's queue,
 * kept current by one watch, so the next holder needs no request to learn that it is at the front.
 */
import { Deferred } from '@quorate/base';
import { EventEventType, type KeyValue, type ResponseHeader } from '@quorate/proto';
import type { WatchEvent } from '../calls/api.ts';
import type { CallOptions } from '../calls/call-options.ts';
import { isTransient } from '../common/error-kinds.ts';
import { ClosedError } from '../common/errors.ts';
import { RangeFollower } from '../space/range-follower.ts';
import type { Space } from '../space/space.ts';
import { isContender, LockNameConflictError, nameOf, type QueuePosition } from './lock-queue.ts';
import { SessionExpiredError } from './session.ts';

interface Waiter {
  readonly revision: number;
  readonly turn: Deferred<void>;
}

const readTimeoutMs = 10_000;
const progressIntervalMs = 10_000;

export class LockWaiters {
  readonly #space: Space;
  readonly #prefix: Buffer;
  readonly #closed = new AbortController();
  readonly #waiters = new Map<string, Waiter>();
  /** The keys under the prefix, oldest first. */
  #queue = new Map<string, KeyValue>();
  /** The copy has every key that was created up to this revision and still exists. */
  #revision = 0;

  constructor(space: Space, prefix: Buffer) {
    this.#space = space;
    this.#prefix = prefix;
    const consumer = { load: this.#load.bind(this), apply: this.#apply.bind(this) };
    const onProblem = (problem: unknown): void => {
      if (problem !== undefined && !isTransient(problem)) throw problem;
    };
    const options = { prefix, signal: this.#closed.signal, onProblem, readTimeoutMs, progressIntervalMs };
    new RangeFollower(space, consumer, options).follow().then(
      () => this.close(new ClosedError()),
      (error: unknown) => this.close(error),
    );
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  /**
   * Resolves when the position is at the front. Rejects with SessionExpiredError if its key is
   * deleted first.
   */
  wait({ key, revision }: QueuePosition): Promise<void> {
    const turn = new Deferred<void>();
    this.#waiters.set(idOf(key), { revision, turn });
    this.#settle();
    return turn.promise;
  }

  /** Rejects the wait for this key, if there is one. */
  cancel(key: Buffer, reason: unknown): void {
    this.#waiters.get(idOf(key))?.turn.reject(reason);
    this.#waiters.delete(idOf(key));
  }

  /** Returns the key behind the front position, if it belongs to one of these waiters. */
  successorOf({ revision }: QueuePosition): Buffer | undefined {
    const [front, next] = this.#queue.values();
    return front?.createRevision === revision && next && this.#waiters.has(idOf(next.key)) ? next.key : undefined;
  }

  /**
   * Hands the lock over before the watch reports the release. `successor` must have been read with
   * that release, because the copy may still have a key that was deleted earlier.
   */
  released({ revision }: QueuePosition, successor: KeyValue): void {
    const [front, next] = this.#queue.values();
    if (front?.createRevision !== revision || next?.createRevision !== successor.createRevision) return;
    this.#queue.delete(idOf(front.key));
    this.#settle();
  }

  /** Stops watching, and rejects all waits. */
  close(reason?: unknown): void {
    this.#closed.abort();
    for (const { turn } of this.#waiters.values()) turn.reject(reason);
    this.#waiters.clear();
  }

  async #load(call: CallOptions): Promise<ResponseHeader> {
    // The read decides these waits even if the cluster was restored to an older revision.
    const newest = [...this.#waiters.values()].reduce((max, { revision }) => Math.max(max, revision), 0);
    const { kvs, header } = await this.#space.kv.get(this.#prefix, { prefix: true }, call);
    kvs.sort((a, b) => a.createRevision - b.createRevision);
    this.#queue = new Map(kvs.map((kv) => [idOf(kv.key), kv]));
    this.#revision = header.revision;
    this.#settle(Math.max(newest, header.revision));
    return header;
  }

  #apply(events: readonly WatchEvent[]): void {
    for (const { type, kv } of events) {
      if (type === EventEventType.DELETE) this.#queue.delete(idOf(kv.key));
      else this.#queue.set(idOf(kv.key), kv);
      this.#revision = kv.modRevision;
    }
    this.#settle();
  }

  /** Ends the waits, among the positions up to `knownRevision`, whose outcome the copy shows. */
  #settle(knownRevision = this.#revision): void {
    const [front] = this.#queue.values();
    const conflict = front === undefined || isContender(front) ? undefined : front.key.toString();
    for (const [id, { revision, turn }] of this.#waiters) {
      if (revision > knownRevision) continue;
      const own = this.#queue.get(id);
      if (own?.createRevision !== revision) turn.reject(new SessionExpiredError());
      else if (own === front) turn.resolve();
      else if (conflict !== undefined) turn.reject(new LockNameConflictError(nameOf(this.#prefix), conflict));
      else continue;
      this.#waiters.delete(id);
    }
  }
}

function idOf(key: Buffer): string {
  return key.toString('latin1');
}
