/**
 * Read-modify-write of single values, such as counters, using compare-and-swap. Each process
 * batches concurrent updates of a key into one write, and a starvation guard shares the key fairly
 * between processes. See docs/internals/updates.md.
 */
import { AsyncResource } from 'node:async_hooks';
import { Deferred, isThenable, type Key, keyFromBytes, keyToBytes, TransientMap, unlessAborted } from '@quorate/base';
import type { KeyValue } from '@quorate/proto';
import type { CallOptions } from '../calls/call-options.ts';
import { callerAccess } from '../calls/caller-access.ts';
import { lostLimitMsOf, updateSignalWaitMs, waitLimitMsOf } from '../calls/contention-limits.ts';
import type { GuardedWrite } from '../calls/starvation-guard.ts';
import { withTtlLeases } from '../calls/ttl-leases.ts';
import { type Bytes, copyToBuffer, toBuffer } from '../common/bytes.ts';
import { isTooLarge } from '../common/error-kinds.ts';
import { RpcError } from '../common/errors.ts';
import { type Limits, within } from '../common/time-limits.ts';
import { compare, op, type Transaction } from '../kv/txn.ts';
import type { Space } from '../space/space.ts';
import { type BatchedTxnResult, longestTimeout, TxnBatcher } from '../space/txn-batcher.ts';
import { bytesCodec, readValue, type ValueCodec } from './value-codec.ts';

/**
 * Computes a key's new value from its current one, which is undefined if the key does not exist.
 */
export type Change<Value> = (value: Value | undefined) => Value | Promise<Value>;

/** Options of {@link Values.update}. */
export interface UpdateOptions extends Limits {
  /** Time to live in seconds. If omitted, the key keeps its current TTL. */
  readonly ttl?: number;
}

/** An update whose caller is waiting for the result. */
interface PendingUpdate<Base> {
  readonly owner: ValueUpdates<Base>;
  /** The key within the caller's namespace, for its errors. */
  readonly key: Key;
  readonly change: Change<Base>;
  /** The caller's async context, in which `change` runs. */
  readonly context: AsyncResource;
  readonly ttl: number | undefined;
  readonly timeoutMs: number | undefined;
  readonly signal: AbortSignal | undefined;
  readonly startedMs: number;
  /** Also rejects when the caller stops waiting. */
  readonly done: Deferred<Base>;
  /** True if the caller has stopped waiting, so the update can be skipped. */
  isAbandoned: boolean;
}

/** The stored state of a key. */
interface KeyState {
  /** The value, or undefined if the key does not exist. */
  readonly value: Buffer | undefined;
  readonly revision: number;
  /**
   * True if it was read after the updates were requested, rather than cached from an earlier write.
   */
  readonly isFresh: boolean;
}

interface Write {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly ttl: number | undefined;
}

/** Updates of one key that are written together. */
interface Batch<Base> {
  readonly key: Key;
  readonly ttl: number | undefined;
  readonly queue: Queue<Base>;
  changes: PendingUpdate<Base>[];
}

interface Batchers {
  readonly reads: TxnBatcher;
  readonly writes: TxnBatcher;
}

/** A retry adds newer updates to its batch only below this size, because it reruns all of them. */
const refillBelow = 1_000;

type Outcome<Base> = { readonly value: Base } | { readonly error: unknown };

/** The updates of a key that are not in a batch yet. */
interface Queue<Base> {
  readonly fullKey: Key;
  readonly updates: PendingUpdate<Base>[];
  /** Where new updates find this queue, if it accepts any. */
  listedIn: Queues<Base> | undefined;
  /** The write of the current batch, behind whose wait for a claim new updates must not time out. */
  write?: GuardedWrite;
}

/** Queues by full key. An entry exists only while the key is being updated. */
type Queues<Base> = TransientMap<Key, Queue<Base>>;

/** A namespace's prefix, and the queues of its client. */
interface QueueScope<Base> {
  readonly prefix: Key;
  readonly queues: Queues<Base>;
}

/** The queues of each client, by codec. Applications may create a namespace object for each request. */
const queuesByRoot = new WeakMap<object, Map<object, unknown>>();

/** Updates the values of a client or a namespace. The one that starts a key's queue sends all its writes. */
export class ValueUpdates<Base> {
  readonly #space: Space;
  readonly #codec: ValueCodec<Base>;
  /** Set by the first update, because the space creates this object before it has its caller. */
  #scope: QueueScope<Base> | undefined;
  /** The queues that other namespace objects have left, because a change waited for I/O. */
  #ownQueues: Queues<Base> | undefined;
  /** Calls that use the client's timeout are kept apart, so that other keys cannot extend it. */
  readonly #batchers: { readonly timed: Batchers; readonly untimed: Batchers } | undefined;

  /**
   * With `batchesKeys`, concurrent updates of different keys share requests and revisions too. That
   * suits only small values, because etcd does not apply its quota to nested transactions.
   */
  constructor(space: Space, codec: ValueCodec<Base>, { batchesKeys = false }: { batchesKeys?: boolean } = {}) {
    const batchers = (): Batchers => ({ reads: new TxnBatcher(space), writes: new TxnBatcher(space) });
    this.#batchers = batchesKeys ? { timed: batchers(), untimed: batchers() } : undefined;
    this.#space = space;
    this.#codec = codec;
  }

  /** Resolves with the result of `change` once it is stored. */
  async update(key: Bytes, change: Change<Base>, { ttl, ...limits }: UpdateOptions): Promise<Base> {
    limits.signal?.throwIfAborted();
    const waiting: PendingUpdate<Base> = {
      owner: this,
      key: keyFromBytes(toBuffer(key)),
      change,
      context: new AsyncResource('QuorateUpdate'),
      ttl,
      timeoutMs: limits.timeoutMs,
      signal: limits.signal,
      startedMs: this.#space.clock.nowMs(),
      done: new Deferred(),
      isAbandoned: false,
    };
    const { promise } = waiting.done;
    this.#add(waiting, waiting.startedMs);
    if (limits.timeoutMs === undefined && limits.signal === undefined) return promise;
    try {
      return await within(this.#space, limits, (signal) => unlessAborted(promise, signal));
    } catch (error) {
      waiting.isAbandoned = true;
      waiting.done.reject(error);
      throw error;
    }
  }

  #add(waiting: PendingUpdate<Base>, nowMs: number, known?: KeyState): void {
    this.#scope ??= queueScopeOf(this.#space, this.#codec);
    const { queues, prefix } = this.#scope;
    // An empty key is invalid, and must not share the queue of the key that equals the prefix.
    const fullKey = waiting.key === '' ? '' : prefix + waiting.key;
    const queue = this.#ownQueues?.get(fullKey) ?? queues.get(fullKey);
    if (queue !== undefined) {
      queue.updates.push(waiting);
      queue.write?.limitWait(waitLimitMsOf(waiting, nowMs - waiting.startedMs, updateSignalWaitMs));
      return;
    }
    const begun = { fullKey, updates: [waiting], listedIn: queues };
    queues.set(fullKey, begun);
    void this.#work(waiting.key, begun, known);
  }

  /** Moves the updates of other namespace objects to a new queue, since this object's change may be waiting for one. */
  #stopSharing(batch: Batch<Base>, current: KeyState): void {
    const { queue, changes } = batch;
    if (queue.listedIn !== this.#scope!.queues) return;
    queue.listedIn.delete(queue.fullKey);
    queue.listedIn = this.#ownQueues ??= new TransientMap();
    queue.listedIn.set(queue.fullKey, queue);
    batch.changes = changes.filter(({ owner }) => owner === this);
    const others = changes.filter(({ owner }) => owner !== this);
    // If each new queue read the key, an update would wait a round trip for every slow change ahead of it.
    const known = { ...current, isFresh: false };
    const nowMs = this.#space.clock.nowMs();
    for (const update of [...others, ...queue.updates.splice(0)]) update.owner.#add(update, nowMs, known);
  }

  async #work(key: Key, queue: Queue<Base>, known?: KeyState): Promise<void> {
    let current = known;
    while (queue.updates.length > 0) {
      const [{ ttl, context }] = queue.updates as [PendingUpdate<Base>];
      const batch: Batch<Base> = { key, ttl, queue, changes: [] };
      try {
        // Requests are traced under a caller that waits for them, not the one that began the loop.
        current = await context.runInAsyncScope(() => this.#commitBatch(batch, current));
      } catch (error) {
        current = undefined;
        // One oversized value must not fail the other updates, so each is retried alone.
        const isolates = batch.changes.length > 1 && isUnwrittenForSize(error);
        for (const update of batch.changes) {
          if (isolates) await this.#work(key, { ...queue, updates: [update], listedIn: undefined });
          else update.done.reject(error);
        }
      }
    }
    queue.listedIn?.delete(queue.fullKey);
  }

  /**
   * Applies the changes in order and stores the last value. Returns the key's state afterward, if
   * known. Rejects without a retry when a request fails, because the write may have taken effect.
   */
  async #commitBatch(batch: Batch<Base>, known: KeyState | undefined): Promise<KeyState | undefined> {
    const key = keyToBytes(batch.key);
    const guard = this.#space.kv.turns.guard(this.#space, batch.key);
    batch.queue.write = guard;
    refill(batch);
    try {
      const nowMs = this.#space.clock.nowMs();
      const waitMaxMs = minOf(batch.changes, (update) =>
        waitLimitMsOf(update, nowMs - update.startedMs, updateSignalWaitMs),
      );
      const hasWaited = await guard.yieldToStarving(waitMaxMs);
      if (hasWaited) refill(batch);
      for (let current = hasWaited ? undefined : known; ; ) {
        const call = longestTimeout(batch.changes);
        current ??= await this.#read(key, call);
        batch.changes = batch.changes.filter(({ isAbandoned }) => !isAbandoned);
        const { changes, ttl } = batch;
        if (changes.length === 0) return undefined;
        const { outcomes, value } = await this.#apply(batch, current);
        if (batch.changes.length < changes.length) {
          // The value may include updates that have moved to another queue, which has probably written since.
          current = undefined;
          continue;
        }
        if (value === undefined) {
          // All changes threw, possibly because of a value that is out of date.
          if (!current.isFresh) {
            current = undefined;
            continue;
          }
          settle(changes, outcomes);
          return { ...current, isFresh: false };
        }
        const response = await this.#store({ key, value, ttl }, current, call);
        if (response.succeeded) {
          settle(changes, outcomes);
          return { value, revision: response.revision, isFresh: false };
        }
        guard.conflict(minOf(batch.changes, lostLimitMsOf));
        // The response may be older than the updates that join now.
        current = { ...stateOf(response.responses[0]!.responseRange!.kvs), isFresh: !refill(batch) };
      }
    } finally {
      guard.end();
    }
  }

  /**
   * Runs the changes. Returns their outcomes and the value to store, which is undefined if all
   * threw.
   */
  async #apply(
    batch: Batch<Base>,
    current: KeyState,
  ): Promise<{ readonly outcomes: readonly Outcome<Base>[]; readonly value: Buffer | undefined }> {
    const { changes } = batch;
    let { value } = current;
    let isChanged = false;
    const outcomes: Outcome<Base>[] = [];
    for (const { owner, key, change, context, done, isAbandoned } of changes) {
      if (batch.changes.length < changes.length) break;
      // The caller may have been rejected while an earlier change ran.
      if (isAbandoned) {
        outcomes.push({ error: undefined });
        continue;
      }
      try {
        // Decode or copy the value for each change, because a change may mutate its argument.
        const own = value !== undefined && this.#codec === bytesCodec ? Buffer.from(value) : value;
        const decoded = own === undefined ? undefined : readValue(this.#codec, { key: keyToBytes(key), value: own });
        const returned = context.runInAsyncScope(change, undefined, decoded);
        // A change that hangs must not block the key after its timeout.
        const limited = isThenable(returned)
          ? owner.#awaitChange(batch, current, Promise.race([done.promise, returned]))
          : returned;
        // During an await, the change of another key could overwrite the returned bytes.
        const changed = ArrayBuffer.isView(returned) ? (returned as Base) : await limited;
        value = copyToBuffer(this.#codec.encode(changed), 'value');
        isChanged = true;
        outcomes.push({ value: changed });
      } catch (error) {
        outcomes.push({ error });
      }
    }
    return { outcomes, value: isChanged ? value : undefined };
  }

  /** Waits for an async change, and stops sharing the queue if it waits for I/O. */
  #awaitChange(batch: Batch<Base>, current: KeyState, result: Promise<Base>): Promise<Base> {
    let isPending = true;
    // Changes run one at a time, so any longer grace period would add up for the updates behind them.
    this.#space.clock.soon(() => {
      if (isPending) this.#stopSharing(batch, current);
    });
    return result.finally(() => {
      isPending = false;
    });
  }

  #batchersOf({ timeoutMs }: CallOptions): Batchers | undefined {
    return this.#batchers?.[timeoutMs === undefined ? 'untimed' : 'timed'];
  }

  async #read(key: Buffer, call: CallOptions): Promise<KeyState> {
    const { kvs } = await (this.#batchersOf(call)?.reads.get(key, call) ?? this.#space.kv.get(key, undefined, call));
    return stateOf(kvs);
  }

  async #txn(key: Buffer, txn: Transaction, call: CallOptions): Promise<BatchedTxnResult> {
    const batchers = this.#batchersOf(call);
    if (batchers !== undefined) return batchers.writes.run(keyFromBytes(key), txn, call);
    const { succeeded, responses, header } = await this.#space.kv.txn(txn, call);
    return { succeeded, responses, revision: header.revision };
  }

  async #store({ key, value, ttl }: Write, current: KeyState, call: CallOptions): Promise<BatchedTxnResult> {
    const isUnchanged = [compare.modRevision(key, '=', current.revision)];
    const send = (options: { lease?: bigint; ignoreLease?: boolean }): Promise<BatchedTxnResult> =>
      this.#txn(key, { compare: isUnchanged, success: [op.put(key, value, options)], failure: [op.get(key)] }, call);
    if (ttl === undefined) return send(current.value === undefined ? {} : { ignoreLease: true });
    let response: BatchedTxnResult;
    await withTtlLeases(this.#space, { ttls: [ttl], keys: [key] }, call, async (leases) => {
      response = await send({ lease: leases.get(ttl)! });
      return response.succeeded;
    });
    return response!;
  }
}

function queueScopeOf<Base>(space: Space, codec: ValueCodec<Base>): QueueScope<Base> {
  const { root, prefix } = callerAccess.scopeOf(space);
  const byCodec = queuesByRoot.get(root) ?? new Map<object, unknown>();
  const queues = (byCodec.get(codec) ?? new TransientMap()) as Queues<Base>;
  queuesByRoot.set(root, byCodec.set(codec, queues));
  return { queues, prefix: keyFromBytes(Buffer.from(prefix, 'hex')) };
}

/**
 * A stream reset and an oversized response have the same gRPC status as an oversized request, so
 * only the text of the server's gRPC layer shows that a request that was sent had no effect.
 */
function isUnwrittenForSize(error: unknown): boolean {
  if (!isTooLarge(error)) return false;
  return !(error instanceof RpcError && error.sent) || error.details.startsWith('grpc: received message ');
}

/** Adds the next queued updates that have the batch's TTL. Returns true if there were any. */
function refill<Base>(batch: Batch<Base>): boolean {
  const { queue, changes, ttl } = batch;
  const end = changes.length >= refillBelow ? 0 : queue.updates.findIndex((waiting) => waiting.ttl !== ttl);
  const added = queue.updates.splice(0, end < 0 ? queue.updates.length : end);
  batch.changes = changes.concat(added);
  return added.length > 0;
}

function minOf<T>(items: readonly T[], valueFor: (item: T) => number): number {
  return items.reduce((min, item) => Math.min(min, valueFor(item)), Number.POSITIVE_INFINITY);
}

function stateOf([kv]: readonly KeyValue[]): KeyState {
  return { value: kv?.value, revision: kv?.modRevision ?? 0, isFresh: true };
}

function settle<Base>(changes: readonly PendingUpdate<Base>[], outcomes: readonly Outcome<Base>[]): void {
  for (const [i, { done }] of changes.entries()) {
    const outcome = outcomes[i]!;
    if ('value' in outcome) done.resolve(outcome.value);
    else done.reject(outcome.error);
  }
}
