/**
 * Software transactional memory, modeled on clientv3/concurrency. The callback's writes are
 * buffered and committed in one transaction that validates its reads. A conflict reruns the
 * callback.
 */
import { type Key, keyFromBytes, keyToBytes, unlessAborted } from '@quorate/base';
import { type Compare, type KeyValue, PutRequest, RequestOp, type TxnResponse } from '@quorate/proto';
import { type CallOptions, callNames } from '../calls/call-options.ts';
import type { RetryMode } from '../calls/call-retry.ts';
import type { Turn } from '../calls/conflict-queues.ts';
import { checkValueTtl, withTtlLeases } from '../calls/ttl-leases.ts';
import { type Bytes, copyBytes, toBuffer } from '../common/bytes.ts';
import { type OptionTable, parseOptions } from '../common/check-options.ts';
import { type Limits, limitNames, within } from '../common/time-limits.ts';
import { type PutOptions, parsePutOptions } from '../kv/ranges.ts';
import { compare, op } from '../kv/txn.ts';
import { isCompacted } from '../space/range-follower.ts';
import type { Space } from '../space/space.ts';
import { jsonCodec, readValue, textCodec, type ValueCodec } from './value-codec.ts';

/**
 * Isolation level of {@link atomically}.
 *
 * - `serializableSnapshot`: reads see one revision; the commit fails if a key that was read or
 *   written has changed since.
 * - `serializable`: reads see one revision; the commit fails if a key that was read has changed.
 * - `repeatableReads`: reads may see different revisions; the commit fails if a key that was read
 *   has changed.
 * - `readCommitted`: reads may see different revisions, and the commit checks nothing.
 */
export type Isolation = (typeof isolations)[number];

const isolations = ['serializableSnapshot', 'serializable', 'repeatableReads', 'readCommitted'] as const;

/** Options of {@link atomically}. The timeout and signal cover all attempts. */
export interface AtomicOptions extends Limits {
  /** Isolation level. Default: `serializableSnapshot`. */
  readonly isolation?: Isolation;
  /** Keys to fetch in one request before the first attempt. */
  readonly prefetch?: readonly Bytes[];
  /**
   * With `always`, a commit whose outcome is unknown is retried. If it had succeeded, the retry
   * conflicts and the callback runs again on its own result. With the default, `safe`, such a
   * commit rejects with RpcError.
   */
  readonly retry?: RetryMode;
}

/** Options for writing a key inside {@link atomically}. */
export interface AtomicPutOptions extends Pick<PutOptions, 'lease' | 'ignoreLease'> {
  /**
   * Time to live in seconds: the key expires unless it is overwritten. Cannot be combined with
   * `lease`.
   */
  readonly ttl?: number;
}

/** Typed access to values inside a transaction, the counterpart of {@link Values}. */
export interface AtomicValues<Base> {
  /**
   * Returns the value, or undefined if the key does not exist. Sees the transaction's own writes.
   */
  get<Value extends Base = Base>(key: Bytes): Promise<Value | undefined>;
  /** Writes a value when the transaction commits. */
  put<Value extends Base = Base>(key: Bytes, value: Value, options?: AtomicPutOptions): void;
}

/** The reads and writes of one transaction. Valid only until the callback returns. */
export interface Atomic {
  /** Reads and writes JSON values: `await atomic.json.get<User>('user/1')`. */
  readonly json: AtomicValues<unknown>;
  /** Reads and writes string values. */
  readonly text: AtomicValues<string>;
  /**
   * Returns the value, or undefined if the key does not exist. Sees the transaction's own writes.
   */
  get(key: Bytes): Promise<Buffer | undefined>;
  /**
   * Returns the key's mod revision, or 0 if it does not exist. Ignores the transaction's own
   * writes.
   */
  revision(key: Bytes): Promise<number>;
  /** Writes a key when the transaction commits. */
  put(key: Bytes, value: Bytes, options?: AtomicPutOptions): void;
  /** Deletes a key when the transaction commits. */
  delete(key: Bytes): void;
}

/**
 * Runs `body` as an optimistic transaction and resolves with its result. `body` runs again whenever
 * a key that it read was modified concurrently, so it must have no side effects other than through
 * its argument. If it throws, nothing is written. After a conflict, a client runs its transactions
 * on the same key one at a time.
 *
 * @example
 * ```ts
 * await atomically(client, async (atomic) => {
 *   const left = (await atomic.json.get<number>('seats')) ?? 0;
 *   if (left === 0) throw new Error('sold out');
 *   atomic.json.put('seats', left - 1);
 * });
 * ```
 */
export async function atomically<T>(
  space: Space,
  body: (atomic: Atomic) => Promise<T>,
  options: AtomicOptions = {},
): Promise<T> {
  const parsed = parseOptions('atomically', options, atomicNames);
  const { isolation = 'serializableSnapshot', prefetch = [], retry = 'safe', timeoutMs } = parsed;
  if (!isolations.includes(isolation))
    throw new TypeError(`isolation must be one of ${isolations.join(', ')}, not ${JSON.stringify(isolation)}`);
  const run = async (signal: AbortSignal): Promise<T> => {
    const call: CallOptions = { signal, timeoutMs, retry };
    // Reads are always safe to retry.
    const reading: CallOptions = retry === 'never' ? { ...call, retry: 'safe' } : call;
    const keys = [...new Set(prefetch.map((key) => keyFromBytes(toBuffer(key))))];
    let turn: Turn | undefined;
    try {
      for (let known = await fetchAll(space, keys, reading); ; ) {
        const attempt = new Attempt(space, { isolation, known, reading });
        const value = await attempt.try(body);
        if (value === 'stale') {
          known = emptySnapshot;
          continue;
        }
        const conflict = await attempt.commit(call);
        if (conflict === undefined) return value.returned;
        known = conflict;
        if (turn !== undefined) continue;
        turn = await space.kv.turns.take(attempt.keys, { clock: space.clock, signal });
        // A callback that hangs must not delay other transactions after its timeout.
        signal.addEventListener('abort', turn.end);
        if (turn.hasWaited) known = await fetchAll(space, [...conflict.pairs.keys()], reading);
      }
    } finally {
      turn?.end();
    }
  };
  // The callback may be blocked on something that ignores the signal. Its writes are then
  // discarded.
  return within(space, { timeoutMs, signal: parsed.signal }, (signal) => unlessAborted(run(signal), signal));
}

const atomicNames: OptionTable<AtomicOptions> = {
  isolation: true,
  prefetch: true,
  retry: callNames.retry,
  ...limitNames,
};

const ttlNames: OptionTable<CallOptions & Pick<AtomicPutOptions, 'ttl'>> = { ...callNames, ttl: true };

/** Keys read at a single revision. */
interface Snapshot {
  /** The revision of the reads, or 0 before the first one. */
  readonly revision: number;
  readonly pairs: ReadonlyMap<Key, KeyValue | undefined>;
}

const noLeases: ReadonlyMap<number, bigint> = new Map();
const emptySnapshot: Snapshot = { revision: 0, pairs: new Map() };

async function fetchAll(space: Space, keys: readonly Key[], call: CallOptions): Promise<Snapshot> {
  if (keys.length === 0) return emptySnapshot;
  const response = await space.kv.txn({ success: keys.map((key) => op.get(keyToBytes(key))) }, call);
  return snapshotOf(keys, response);
}

function snapshotOf(keys: readonly Key[], { header, responses }: TxnResponse): Snapshot {
  const pairs = keys.map((key, i) => [key, responses[i]?.responseRange?.kvs[0]] as const);
  return { revision: header?.revision ?? 0, pairs: new Map(pairs) };
}

interface Write {
  readonly op: RequestOp;
  /** TTL in seconds. The lease is attached at commit time. */
  readonly ttl?: number | undefined;
  /** The new value, or undefined for a delete. */
  readonly value: Buffer | undefined;
}

function opOf({ op, ttl }: Write, leases: ReadonlyMap<number, bigint>): RequestOp {
  if (ttl === undefined) return op;
  return RequestOp.create({ requestPut: PutRequest.create({ ...op.requestPut, lease: leases.get(ttl)! }) });
}

/** One attempt of a transaction. */
class Attempt implements Atomic {
  readonly json: AtomicValues<unknown> = this.#valuesOf(jsonCodec);
  readonly text: AtomicValues<string> = this.#valuesOf(textCodec);
  readonly #space: Space;
  readonly #isolation: Isolation;
  /** Call options for reads. */
  readonly #reading: CallOptions;
  /**
   * Keys fetched before this attempt. Under serializable isolation, later reads use their revision.
   */
  readonly #known: Snapshot;
  readonly #reads = new Map<Key, KeyValue | undefined>();
  readonly #writes = new Map<Key, Write>();
  /** Reads in flight, so that concurrent reads of a key share one request. */
  readonly #fetches = new Map<Key, Promise<KeyValue | undefined>>();
  /** Revision of the first read. Under serializable isolation, all reads use it. */
  #revision: number;
  /** The first read, which determines the revision of the others. */
  #first: Promise<unknown> | undefined;
  /** True once the callback has returned. */
  #hasReturned = false;
  /**
   * True if a read of this attempt hit a compaction. The callback's own `compacted` errors are not
   * retried.
   */
  #wasCompacted = false;

  constructor(space: Space, options: { isolation: Isolation; known: Snapshot; reading: CallOptions }) {
    this.#space = space;
    this.#isolation = options.isolation;
    this.#known = options.known;
    this.#reading = options.reading;
    this.#revision = options.known.revision;
  }

  /** All keys that were read or written. */
  get keys(): ReadonlySet<Key> {
    return new Set([...this.#reads.keys(), ...this.#writes.keys()]);
  }

  /** Runs the callback. Returns its result, or `stale` if the read revision was compacted. */
  async try<T>(body: (atomic: Atomic) => Promise<T>): Promise<{ readonly returned: T } | 'stale'> {
    try {
      return { returned: await body(this) };
    } catch (error) {
      if (this.#wasCompacted && isCompacted(error)) return 'stale';
      throw error;
    }
  }

  async get(key: Bytes): Promise<Buffer | undefined> {
    const name = keyFromBytes(toBuffer(key));
    const write = this.#writes.get(name);
    return write === undefined ? (await this.#read(name))?.value : write.value;
  }

  async revision(key: Bytes): Promise<number> {
    return (await this.#read(keyFromBytes(toBuffer(key))))?.modRevision ?? 0;
  }

  put(key: Bytes, value: Bytes, options?: AtomicPutOptions): void {
    this.#checkActive();
    const { ttl, ...rest } = parsePutOptions(options, ttlNames);
    if (ttl !== undefined) checkValueTtl(ttl);
    if (ttl !== undefined && (rest.lease !== undefined || rest.ignoreLease === true))
      throw new TypeError('ttl creates its own lease: omit lease and ignoreLease');
    const put = op.put(key, value, rest);
    this.#writes.set(keyFromBytes(toBuffer(key)), { op: put, ttl, value: put.requestPut!.value });
  }

  delete(key: Bytes): void {
    this.#checkActive();
    this.#writes.set(keyFromBytes(toBuffer(key)), { op: op.delete(key), value: undefined });
  }

  /** Commits the writes. Returns undefined on success, or the current read set after a conflict. */
  async commit(call: CallOptions): Promise<Snapshot | undefined> {
    this.#hasReturned = true;
    const keys = [...this.#reads.keys()];
    if (keys.length === 0 && this.#writes.size === 0) return undefined;
    const ttls = new Set([...this.#writes.values()].flatMap(({ ttl }) => ttl ?? []));
    let response: TxnResponse;
    if (ttls.size === 0) response = await this.#send(keys, noLeases, call);
    else {
      const expiring = [...this.#writes].flatMap(([key, { ttl }]) => (ttl === undefined ? [] : key));
      await withTtlLeases(this.#space, { ttls, keys: expiring }, call, async (leases) => {
        response = await this.#send(keys, leases, call);
        // A retry may have conflicted with its own first attempt, whose keys need the leases.
        return response.succeeded || call.retry === 'always';
      });
    }
    return response!.succeeded ? undefined : snapshotOf(keys, response!);
  }

  #send(reads: readonly Key[], leases: ReadonlyMap<number, bigint>, call: CallOptions): Promise<TxnResponse> {
    const success = [...this.#writes.values()].map((write) => opOf(write, leases));
    // On conflict, fetch the read set for the next attempt in the same request.
    const failure = reads.map((key) => op.get(keyToBytes(key)));
    return this.#space.kv.txn({ compare: this.#checks(), success, failure }, call);
  }

  /** Rejects writes after the callback has returned, which would otherwise be silently lost. */
  #checkActive(): void {
    if (this.#hasReturned) throw new Error('write after the callback of atomically has returned: await each call');
  }

  #valuesOf<Base>(codec: ValueCodec<Base>): AtomicValues<Base> {
    return {
      get: async <Value extends Base>(given: Bytes) => {
        const key = toBuffer(copyBytes(given));
        const value = await this.get(key);
        return value === undefined ? undefined : (readValue(codec, { key, value }) as Value);
      },
      put: (key, value, options) => this.put(key, codec.encode(value), options),
    };
  }

  get #readsOneRevision(): boolean {
    return this.#isolation === 'serializable' || this.#isolation === 'serializableSnapshot';
  }

  #checks(): Compare[] {
    if (this.#isolation === 'readCommitted') return [];
    const reads = [...this.#reads].map(([key, kv]) => compare.modRevision(keyToBytes(key), '=', kv?.modRevision ?? 0));
    if (this.#isolation !== 'serializableSnapshot' || this.#reads.size === 0) return reads;
    const unread = [...this.#writes.keys()].filter((key) => !this.#reads.has(key));
    return [...reads, ...unread.map((key) => compare.modRevision(keyToBytes(key), '<', this.#revision + 1))];
  }

  async #read(key: Key): Promise<KeyValue | undefined> {
    if (this.#reads.has(key)) return this.#reads.get(key);
    const fetch = this.#fetches.get(key) ?? this.#fetch(key);
    this.#fetches.set(key, fetch);
    const kv = await fetch;
    this.#reads.set(key, kv);
    return kv;
  }

  async #fetch(key: Key): Promise<KeyValue | undefined> {
    if (this.#known.pairs.has(key)) return this.#known.pairs.get(key);
    if (!this.#readsOneRevision || this.#revision !== 0) return this.#get(key);
    if (this.#first !== undefined) {
      await this.#first;
      return this.#get(key);
    }
    const first = this.#get(key);
    this.#first = first;
    return first;
  }

  async #get(key: Key): Promise<KeyValue | undefined> {
    const at = this.#readsOneRevision ? { revision: this.#revision } : {};
    const { kvs, header } = await this.#space.kv.get(keyToBytes(key), at, this.#reading).catch((error: unknown) => {
      this.#wasCompacted ||= isCompacted(error);
      throw error;
    });
    if (this.#revision === 0) this.#revision = header?.revision ?? 0;
    return kvs[0];
  }
}
