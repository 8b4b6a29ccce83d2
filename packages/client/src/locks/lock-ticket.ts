/**
 * Acquires and releases the locks of `withLock`. Every call has a ticket: its own key in the lock's
 * queue, as etcd's clients have, attached to a lease that it shares with other calls. An
 * uncontended lock therefore costs one put and one delete, each batched with those of other locks.
 */
import { AsyncResource } from 'node:async_hooks';
import { unlessAborted } from '@quorate/base';
import { type Bytes, endOfPrefix, toBuffer } from '../common/bytes.ts';
import { withStack } from '../common/caller-stack.ts';
import { isNoSpace, isRejection, isTransient } from '../common/error-kinds.ts';
import { LeaseLostError } from '../common/errors.ts';
import { pause } from '../common/pause.ts';
import { programName } from '../common/system.ts';
import { compare, op } from '../kv/txn.ts';
import type { Space } from '../space/space.ts';
import { isLeaseNotFound, type LeaseUser, LockLease } from './lock-lease.ts';
import { isContender, LockNameConflictError, nameOf, oldest, type QueuePosition } from './lock-queue.ts';
import { LockWaiters } from './lock-waiters.ts';
import { SessionClosedError, SessionExpiredError } from './session.ts';

export interface AcquireOptions {
  readonly ttl: number;
  /** `try` gives up instead of waiting for a held lock. */
  readonly mode: 'wait' | 'try';
  readonly signal?: AbortSignal | undefined;
}

/** One client's tickets for one lock. */
interface LocalQueue {
  readonly id: string;
  readonly prefix: Buffer;
  /**
   * Slots make the keys of concurrent tickets distinct. They are reused, because every deleted key
   * slows down reads of the queue until it is compacted.
   */
  slotCount: number;
  readonly freeSlots: number[];
  waiters: LockWaiters | undefined;
}

const retryPauseMs = 100;
/** The abort reason of all released locks: a new stack trace would cost as much as a lock. */
const released = new SessionClosedError();

/** The locks of one client, embedded member or namespace. */
export class Locks {
  static readonly #bySpace = new WeakMap<Space, Locks>();
  readonly space: Space;
  /** The value of every key. */
  readonly owner: Buffer = Buffer.from(programName());
  /** The newest lease of each TTL. */
  readonly #leases = new Map<number, LockLease>();
  readonly #queues = new Map<string, LocalQueue>();

  private constructor(space: Space) {
    this.space = space;
  }

  static of(space: Space): Locks {
    let locks = Locks.#bySpace.get(space);
    if (locks === undefined) {
      if (typeof space?.lease?.grant !== 'function') throw new TypeError('a lock needs a client: client.withLock(…)');
      locks = new Locks(space);
      Locks.#bySpace.set(space, locks);
    }
    return locks;
  }

  /**
   * Resolves with the ticket that holds the lock, or undefined if a try finds it held. After a lost
   * lease or response, it starts over with a new ticket.
   */
  async acquire(name: Bytes, options: AcquireOptions): Promise<Ticket | undefined> {
    const { ttl, signal } = options;
    const prefix = Buffer.concat([toBuffer(name), slash]);
    for (;;) {
      signal?.throwIfAborted();
      const ticket = new Ticket(this, this.#queueOf(prefix), this.#leaseOf(ttl));
      try {
        if (await ticket.acquire(options)) return ticket;
        await ticket.release();
        return undefined;
      } catch (error) {
        await ticket.release();
        const isLeaseLost = error instanceof LeaseLostError || isLeaseNotFound(error);
        if (signal?.aborted || !(isLeaseLost || isTransient(error))) throw withStack(error);
        if (!isLeaseLost) await pause(this.space.clock, retryPauseMs, signal);
      }
    }
  }

  /** Frees a ticket's slot, and forgets a queue that has no tickets left. */
  freeSlot(queue: LocalQueue, slot: number): void {
    if (queue.freeSlots.push(slot) < queue.slotCount) return;
    queue.waiters?.close();
    this.#queues.delete(queue.id);
  }

  #queueOf(prefix: Buffer): LocalQueue {
    const id = prefix.toString('latin1');
    let queue = this.#queues.get(id);
    if (queue === undefined) {
      queue = { id, prefix, slotCount: 0, freeSlots: [], waiters: undefined };
      this.#queues.set(id, queue);
    }
    return queue;
  }

  #leaseOf(ttl: number): LockLease {
    const current = this.#leases.get(ttl);
    if (current?.acceptsUsers) return current;
    // A script or a temporary namespace that locks only once leaves no lease behind.
    const lease = new LockLease(this.space, ttl, this.#leases.size > 0);
    for (const [other, { acceptsUsers }] of this.#leases) if (!acceptsUsers) this.#leases.delete(other);
    this.#leases.set(ttl, lease);
    return lease;
  }
}

const slash = Buffer.from('/');

/** One attempt to acquire a lock. It must be released, whether it succeeds or not. */
export class Ticket implements LeaseUser {
  /** Set once the ticket is in the queue. */
  position: QueuePosition | undefined;
  held: QueuePosition | undefined;
  readonly #locks: Locks;
  readonly #queue: LocalQueue;
  readonly #lease: LockLease;
  readonly #slot: number;
  /** Set while the key may exist. */
  #key: Buffer | undefined;
  #aborted: { readonly reason: unknown } | undefined;
  #controller: AbortController | undefined;
  /** The async context for the signal's listeners. The lease's is that of its first user. */
  #context: AsyncResource | undefined;

  constructor(locks: Locks, queue: LocalQueue, lease: LockLease) {
    this.#locks = locks;
    this.#queue = queue;
    this.#lease = lease;
    this.#slot = queue.freeSlots.pop() ?? queue.slotCount++;
    lease.join(this);
  }

  /** Aborted when the lock is lost or released. Created on first use, because it is expensive. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    this.#context ??= new AsyncResource('QuorateLock');
    if (this.#aborted !== undefined) this.#controller.abort(this.#aborted.reason);
    return this.#controller.signal;
  }

  /** Aborts the ticket if its lease ran out while synchronous work kept the timers from firing. */
  checkLease(): void {
    if (this.#aborted === undefined && !this.#lease.isAlive) this.abort(new LeaseLostError(this.#lease.id, 'expired'));
  }

  throwIfAborted(): void {
    if (this.#aborted !== undefined) throw this.#aborted.reason;
  }

  abort(reason: unknown): void {
    if (this.#aborted !== undefined) return;
    this.#aborted = { reason };
    this.held = undefined;
    if (this.#key !== undefined) this.#queue.waiters?.cancel(this.#key, reason);
    this.#context?.runInAsyncScope(() => this.#controller!.abort(reason));
  }

  /** Resolves with true when the lock is held, or with false if a try finds it held. */
  async acquire({ mode, signal }: AcquireOptions): Promise<boolean> {
    const lease = this.#lease;
    if (lease.id === 0n) await abortable(lease.granted, signal);
    this.throwIfAborted();
    if (lease.isRetired) throw new SessionExpiredError();
    const isFirst = await this.#enqueue();
    this.throwIfAborted();
    if (!isFirst) {
      if (mode === 'try') return false;
      const queue = this.#queue;
      if (queue.waiters === undefined || queue.waiters.isClosed)
        queue.waiters = new LockWaiters(this.#locks.space, queue.prefix);
      await abortable(queue.waiters.wait(this.position!), signal);
      this.throwIfAborted();
    }
    // A process that was paused may get here after its lease has expired.
    if (!lease.isAlive) throw new SessionExpiredError();
    this.held = this.position;
    return true;
  }

  /** Leaves the queue. Never rejects: the lease disposes of a key that cannot be deleted now. */
  async release(): Promise<void> {
    this.abort(released);
    const { position } = this;
    const { waiters } = this.#queue;
    const successor = await this.#lease.leave(this, this.#key, position && waiters?.successorOf(position));
    if (successor !== undefined) waiters!.released(position!, successor);
    this.#locks.freeSlot(this.#queue, this.#slot);
  }

  /** Puts the key, and resolves with true if it is at the front of the queue. */
  async #enqueue(): Promise<boolean> {
    const { id, prefix } = this.#queue;
    const lease = this.#lease;
    // Other clients recognize a contender by the lease id at the end of its key.
    const key = Buffer.from(`${id}${this.#slot === 0 ? '' : `${this.#slot}.`}${lease.id.toString(16)}`, 'latin1');
    const put = op.put(key, this.#locks.owner, { lease: lease.id });
    const isEmpty = { ...compare.version(prefix, '=', 0), rangeEnd: endOfPrefix(prefix) };
    const txn = { compare: [isEmpty], success: [put], failure: [put, op.get(prefix, oldest)] };
    this.#key = key;
    const { succeeded, revision, responses } = await lease.enqueue(id, key, txn).catch((error: unknown) => {
      // etcd applies the write that exceeds its quota, although it reports an error.
      if (isRejection(error) && !isNoSpace(error)) this.#key = undefined;
      throw error;
    });
    this.position = { key, revision };
    if (succeeded) return true;
    const front = responses[1]!.responseRange!.kvs[0]!;
    if (front.createRevision === revision) return true;
    if (!isContender(front)) throw new LockNameConflictError(nameOf(prefix), front.key.toString());
    return false;
  }
}

function abortable(promise: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
  return signal === undefined ? promise : unlessAborted(promise, signal);
}
