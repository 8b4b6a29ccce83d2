/**
 * Acquires and releases the locks of `withLock`. Every call has a ticket: its own key in the lock's
 * queue, as etcd's clients have, attached to a lease that it shares with other calls. An
 * uncontended lock therefore costs one put and one delete, each batched with those of other locks.
 *
 * The put only counts the keys of the queue, so its cost does not depend on their number or size.
 * Calls that exceed the limits on concurrent puts wait in this process, where nothing times out.
 */
import { AsyncResource } from 'node:async_hooks';
import { type Backoff, backoffDelayMs, debugAssert, sleep, TransientMap, unlessAborted } from '@quorate/base';
import { PutRequest, RangeRequest, RequestOp } from '@quorate/proto';
import { callerAccess } from '../calls/caller-access.ts';
import { type Bytes, endOfPrefix, toBuffer } from '../common/bytes.ts';
import { withStack } from '../common/caller-stack.ts';
import { isLeaseNotFound, isNoSpace, isRejection, isTransient } from '../common/error-kinds.ts';
import { kvCodeOf, LeaseLostError } from '../common/errors.ts';
import { Semaphore } from '../common/semaphore.ts';
import { programName } from '../common/system.ts';
import { within } from '../common/time-limits.ts';
import type { Space } from '../space/space.ts';
import type { QueuePosition } from './contender.ts';
import { type LeaseUser, LockLease } from './lock-lease.ts';
import { Predecessors } from './lock-predecessors.ts';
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
  /** Number of calls that are acquiring the lock, plus the number of tickets. */
  userCount: number;
  /**
   * Waiters join one at a time, which keeps them in the order of their calls. That delays none of
   * them, because each handover takes a commit too.
   */
  readonly joins: Semaphore;
  /**
   * Slots make the keys of concurrent tickets distinct. They are reused, because every deleted key
   * slows down reads of the queue until it is compacted.
   */
  slotCount: number;
  readonly freeSlots: number[];
  waiters: LockWaiters | undefined;
}

/** Limits the puts that a burst of calls has in flight. */
const joinsMax = 2_000;
/** Both grow with each failure, so that retries do not add to the load of a slow cluster. */
const retryPause: Backoff = { initialMs: 100, maxMs: 1_000 };
const joinTimeout: Backoff = { initialMs: 5_000, maxMs: 20_000 };
/** Timeout of the read that confirms a lock whose lease may have run out. */
const confirmTimeoutMs = 1_000;
/** Up to this many keys of others are loaded without checking first that they are lock keys. */
const uncheckedKeysMax = 8;
/** A client copies a queue only if that costs each of its tickets at most this many keys. */
const copiedKeysPerTicket = 64;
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
  readonly #queues = new TransientMap<string, LocalQueue>();
  readonly #joins = new Semaphore(joinsMax);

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
    const { ttl, mode, signal } = options;
    const queue = this.#queueOf(Buffer.concat([toBuffer(name), slash]));
    let hasTurn = false;
    /** A shared lease on which the put was denied, possibly because of another lock's key. */
    let deniedOn: LockLease | undefined;
    queue.userCount++;
    try {
      for (let failures = 0; ; ) {
        signal?.throwIfAborted();
        if (mode === 'wait' && !hasTurn) {
          if (!queue.joins.tryAcquire()) await queue.joins.acquire(signal);
          hasTurn = true;
        }
        if (!this.#joins.tryAcquire()) await this.#joins.acquire(signal);
        const lease = deniedOn === undefined ? this.#leaseOf(ttl) : new LockLease(this.space, ttl, false);
        const ticket = new Ticket(this, queue, lease);
        try {
          let keyCount: number;
          try {
            keyCount = await ticket.join(backoffDelayMs(joinTimeout, failures), signal);
          } finally {
            this.#joins.release();
          }
          deniedOn?.retire();
          deniedOn = undefined;
          if (hasTurn) queue.joins.release();
          hasTurn = false;
          if (keyCount === 1 || (await ticket.contend(keyCount, options))) return ticket.hold();
          await ticket.release();
          return undefined;
        } catch (error) {
          await ticket.release();
          if (signal?.aborted) throw withStack(error);
          if (error instanceof LeaseLostError || isLeaseNotFound(error)) continue;
          if (isTransient(error)) await sleep(this.space.clock, backoffDelayMs(retryPause, failures++), signal);
          else if (kvCodeOf(error) === 'permissionDenied' && !ticket.position && lease.wasShared) deniedOn = lease;
          else throw withStack(error);
        }
      }
    } finally {
      if (hasTurn) queue.joins.release();
      this.leave(queue);
    }
  }

  /** Forgets a queue when its last user leaves. */
  leave(queue: LocalQueue): void {
    if (--queue.userCount > 0) return;
    debugAssert(queue.userCount === 0 && queue.freeSlots.length === queue.slotCount, 'lock ticket not released once');
    queue.waiters?.close();
    this.#queues.delete(queue.id);
  }

  #queueOf(prefix: Buffer): LocalQueue {
    const id = prefix.toString('latin1');
    let queue = this.#queues.get(id);
    if (queue === undefined) {
      queue = { id, prefix, userCount: 0, joins: new Semaphore(1), slotCount: 0, freeSlots: [], waiters: undefined };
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
  key: Buffer | undefined;
  held: QueuePosition | undefined;
  readonly #locks: Locks;
  readonly #queue: LocalQueue;
  readonly #lease: LockLease;
  readonly #slot: number;
  #aborted: { readonly reason: unknown } | undefined;
  #controller: AbortController | undefined;
  /** Cancels the requests of a ticket that waits without a copy of the queue. */
  #reads: AbortController | undefined;
  /** The async context for the signal's listeners. The lease's is that of its first user. */
  #context: AsyncResource | undefined;

  constructor(locks: Locks, queue: LocalQueue, lease: LockLease) {
    this.#locks = locks;
    this.#queue = queue;
    this.#lease = lease;
    this.#slot = queue.freeSlots.pop() ?? queue.slotCount++;
    queue.userCount++;
    lease.join(this);
  }

  get space(): Space {
    return this.#locks.space;
  }

  /** Aborted when the lock is lost or released. Created on first use, because it is expensive. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    this.#context ??= new AsyncResource('QuorateLock');
    if (this.#aborted !== undefined) this.#controller.abort(this.#aborted.reason);
    return this.#controller.signal;
  }

  /** True if the lease is certainly alive now. */
  get hasLiveLease(): boolean {
    return this.#lease.isAlive;
  }

  /**
   * Rejects unless the lock is still held, although its lease has run out by this process's clock.
   * Synchronous work also blocks an embedded member, which then cannot expire the lease. A key that
   * still exists proves that the lock has had no other holder.
   */
  async confirmHeld(): Promise<void> {
    const { space } = this.#locks;
    const { key, revision } = this.position!;
    if (callerAccess.isEmbedded(space)) {
      // Not batched, so that the read starts before the member's overdue timers fire.
      const read = await space.kv.get(key, { keysOnly: true }, { timeoutMs: confirmTimeoutMs }).catch(() => undefined);
      if (read?.kvs[0]?.createRevision === revision) return;
    }
    this.abort(new LeaseLostError(this.#lease.id, 'expired'));
    this.throwIfAborted();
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
    if (this.key !== undefined) this.#queue.waiters?.cancel(this.key, reason);
    this.#reads?.abort(reason);
    this.#context?.runInAsyncScope(() => this.#controller!.abort(reason));
  }

  /** Puts the key, and resolves with the number of keys in the queue, of which it is the last. */
  async join(timeoutMs: number, signal: AbortSignal | undefined): Promise<number> {
    const { id, prefix } = this.#queue;
    const lease = this.#lease;
    if (lease.id === 0n) await abortable(lease.granted, signal);
    this.throwIfAborted();
    if (lease.isRetired) throw new SessionExpiredError();
    // Other clients recognize a contender by the lease id at the end of its key.
    const key = Buffer.from(`${id}${this.#slot === 0 ? '' : `${this.#slot}.`}${lease.id.toString(16)}`, 'latin1');
    // Unlike a comparison, the count sees the earlier operations of the batch.
    const txn = { success: [putKey(key, this.#locks.owner, lease.id), countKeys(prefix)] };
    this.key = key;
    try {
      const { revision, responses } = await lease.enqueue(id, key, txn, timeoutMs);
      this.position = { key, revision };
      return responses[1]!.responseRange!.count;
    } catch (error) {
      // etcd applies the write that exceeds its quota, although it reports an error.
      if (isRejection(error) && !isNoSpace(error)) this.key = undefined;
      throw error;
    }
  }

  /**
   * Resolves with true when the key is at the front, or with false if a try finds the lock held.
   */
  async contend(keyCount: number, { mode, signal }: AcquireOptions): Promise<boolean> {
    const queue = this.#queue;
    const { space } = this.#locks;
    const position = this.position!;
    const ticketCount = (): number => queue.slotCount - queue.freeSlots.length;
    const hasCopy = (): boolean => queue.waiters?.isClosed === false;
    this.throwIfAborted();
    if (mode === 'try' || !(hasCopy() || keyCount - ticketCount() <= uncheckedKeysMax)) {
      this.#reads = new AbortController();
      const scope = { clock: space.clock, others: [this.#reads.signal] };
      const isFirst = await within(scope, { signal }, async (either) => {
        const predecessors = new Predecessors({ space }, queue.prefix, position, either);
        for (;;) {
          if (await predecessors.isFirst()) return true;
          if (mode === 'try' || hasCopy() || keyCount <= ticketCount() * copiedKeysPerTicket) return false;
          await predecessors.waitForPrevious();
        }
      });
      if (isFirst || mode === 'try') return isFirst;
      this.throwIfAborted();
    }
    if (!hasCopy()) queue.waiters = new LockWaiters(space, queue.prefix);
    await abortable(queue.waiters!.wait(position), signal);
    return true;
  }

  /** Marks a ticket at the front of the queue as the holder. Throws if it may have been lost. */
  hold(): this {
    this.throwIfAborted();
    // A process that was paused may get here after its lease has expired.
    if (!this.#lease.isAlive) throw new SessionExpiredError();
    this.held = this.position;
    return this;
  }

  /** Leaves the queue. Never rejects: the lease disposes of a key that cannot be deleted now. */
  async release(): Promise<void> {
    this.abort(released);
    const { position } = this;
    const { waiters } = this.#queue;
    const successor = await this.#lease.leave(this, this.key, position && waiters?.successorOf(position));
    if (successor !== undefined) waiters!.released(position!, successor);
    this.#queue.freeSlots.push(this.#slot);
    this.#locks.leave(this.#queue);
  }
}

/** Bypasses `op.put`, which would copy both buffers. */
function putKey(key: Buffer, value: Buffer, lease: bigint): RequestOp {
  return RequestOp.create({ requestPut: PutRequest.create({ key, value, lease }) });
}

/** Bypasses `op.get`, whose handling of options would add 25% to the CPU time of a lock. */
function countKeys(prefix: Buffer): RequestOp {
  const requestRange = RangeRequest.create({ key: prefix, rangeEnd: endOfPrefix(prefix), countOnly: true });
  return RequestOp.create({ requestRange });
}

function abortable(promise: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
  return signal === undefined ? promise : unlessAborted(promise, signal);
}
