/**
 * The `withLock` calls of one client that wait for one lock. They share a copy of the lock's queue,
 * kept current by one watch, so the next holder needs no request to learn that it is at the front.
 * An event costs the same however many calls wait.
 */
import { Deferred, debugAssert, lockOrder } from '@quorate/base';
import { EventEventType, type KeyValue, type ResponseHeader } from '@quorate/proto';
import type { WatchEvent } from '../calls/api.ts';
import type { CallOptions } from '../calls/call-options.ts';
import { ClosedError } from '../common/errors.ts';
import { LinkedMap } from '../common/linked-map.ts';
import { RangeFollower } from '../space/range-follower.ts';
import type { Space } from '../space/space.ts';
import type { QueuePosition } from './contender.ts';
import { followOptions } from './lock-predecessors.ts';
import { isContender, LockNameConflictError, nameOf } from './lock-queue.ts';
import { SessionExpiredError } from './session.ts';

interface Waiter {
  readonly revision: number;
  readonly turn: Deferred<void>;
}

export class LockWaiters {
  readonly #space: Space;
  readonly #prefix: Buffer;
  readonly #closed = new AbortController();
  readonly #waiters = new Map<string, Waiter>();
  /** The keys under the prefix, oldest first. */
  #queue = new LinkedMap<string, KeyValue>();
  /** The copy has every key that was created up to this revision and still exists. */
  #revision = 0;

  constructor(space: Space, prefix: Buffer) {
    this.#space = space;
    this.#prefix = prefix;
    const consumer = { load: this.#load.bind(this), apply: this.#apply.bind(this) };
    const options = { ...followOptions, prefix, signal: this.#closed.signal };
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
    const id = idOf(key);
    debugAssert(!this.#waiters.has(id), 'two lock calls wait with one key');
    this.#waiters.set(id, { revision, turn });
    this.#rejectIfDeleted(id, this.#revision);
    this.#settle();
    return turn.promise;
  }

  /** Rejects the wait for this key, if there is one. */
  cancel(key: Buffer, reason: unknown): void {
    this.#take(idOf(key))?.turn.reject(reason);
  }

  /** Returns the key behind the front position, if it belongs to one of these waiters. */
  successorOf({ revision }: QueuePosition): Buffer | undefined {
    const { first: front, second: next } = this.#queue;
    return front?.createRevision === revision && next && this.#waiters.has(idOf(next.key)) ? next.key : undefined;
  }

  /**
   * Hands the lock over before the watch reports the release. `successor` must have been read with
   * that release, because the copy may still have a key that was deleted earlier.
   */
  released({ revision }: QueuePosition, successor: KeyValue): void {
    const { first: front, second: next } = this.#queue;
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
    kvs.sort(lockOrder(this.#prefix.length));
    this.#queue = new LinkedMap();
    for (const kv of kvs) this.#queue.set(idOf(kv.key), kv);
    this.#revision = header.revision;
    const knownRevision = Math.max(newest, header.revision);
    for (const id of this.#waiters.keys()) this.#rejectIfDeleted(id, knownRevision);
    this.#settle();
    return header;
  }

  #apply(events: readonly WatchEvent[]): void {
    for (const { type, kv } of events) {
      const id = idOf(kv.key);
      if (type === EventEventType.DELETE) this.#queue.delete(id);
      else this.#queue.set(id, kv);
      this.#revision = kv.modRevision;
      this.#rejectIfDeleted(id, kv.modRevision);
    }
    this.#settle();
  }

  /** Rejects the wait for a key that was created up to `knownRevision` and is not in the copy. */
  #rejectIfDeleted(id: string, knownRevision: number): void {
    const revision = this.#waiters.get(id)?.revision;
    if (revision === undefined || revision > knownRevision || this.#queue.get(id)?.createRevision === revision) return;
    this.#take(id)!.turn.reject(new SessionExpiredError());
  }

  /** Resolves the wait at the front, or rejects those behind an ordinary key. */
  #settle(): void {
    const front = this.#queue.first;
    if (front === undefined) return;
    const frontId = idOf(front.key);
    if (this.#waiters.get(frontId)?.revision === front.createRevision) this.#take(frontId)!.turn.resolve();
    else if (!isContender(front)) this.#rejectBehind(front);
  }

  #rejectBehind({ key }: KeyValue): void {
    for (const [id, { revision }] of this.#waiters) {
      if (revision > this.#revision) continue;
      this.#take(id)!.turn.reject(new LockNameConflictError(nameOf(this.#prefix), key.toString()));
    }
  }

  #take(id: string): Waiter | undefined {
    const waiter = this.#waiters.get(id);
    this.#waiters.delete(id);
    return waiter;
  }
}

function idOf(key: Buffer): string {
  return key.toString('latin1');
}
