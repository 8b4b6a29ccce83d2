/**
 * Software transactional memory, modeled on clientv3/concurrency. The callback's writes are
 * buffered and committed in one transaction that validates its reads. A conflict reruns the
 * callback. See docs/internals/atomically.md.
 */
import { type Key, keyFromBytes, keyToBytes, unlessAborted } from '@quorate/base';
import { type Compare, KvError, PutRequest, RequestOp, type TxnResponse } from '@quorate/proto';
import { type CallOptions, callNames } from '../calls/call-options.ts';
import type { RetryMode } from '../calls/call-retry.ts';
import type { Turn } from '../calls/conflict-queues.ts';
import { checkValueTtl, withTtlLeases } from '../calls/ttl-leases.ts';
import { type Bytes, copyToBuffer, toBuffer } from '../common/bytes.ts';
import { type OptionTable, parseOptions, parseStrictOptions } from '../common/check-options.ts';
import { isTooLarge } from '../common/error-kinds.ts';
import { type Limits, limitNames, within } from '../common/time-limits.ts';
import { boundNames, type KeyBounds, parseLimit, spanOf } from '../kv/key-span.ts';
import { type PutOptions, parsePutOptions } from '../kv/ranges.ts';
import { op } from '../kv/txn.ts';
import { isCompacted } from '../space/range-follower.ts';
import type { Space } from '../space/space.ts';
import { type Pair, ReadSet, type Snapshot } from './read-set.ts';
import { jsonCodec, readValue, textCodec, type ValueCodec } from './value-codec.ts';

/**
 * Isolation level of {@link atomically}.
 *
 * - `serializableSnapshot`: like `serializable`, and the commit also fails if a key that it writes
 *   was put since the first read.
 * - `serializable`: reads see one revision; the commit fails if a key or a range that was read has
 *   changed.
 * - `repeatableReads`: reads may see different revisions, so a range that is read again may have new
 *   keys; the commit fails if a key or a range that was read has changed.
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

/** Options of {@link AtomicValuesWithRanges.map}. */
export interface AtomicMapOptions extends KeyBounds {
  /** Returns the keys in descending order. */
  readonly reverse?: boolean;
  /** Returns only keys after this one, in the direction of the read. */
  readonly after?: Bytes | undefined;
  /** Maximum number of keys. Default: 0, for no limit. */
  readonly limit?: number;
}

/** Typed access to values and ranges inside a transaction. */
export interface AtomicValuesWithRanges<Base> extends AtomicValues<Base> {
  /**
   * Reads the keys under `prefix` into a Map, in key order. Sees the transaction's own writes. The
   * commit conflicts if a key was added, modified or deleted in the range, which ends at the last
   * returned key if the result reaches `limit`.
   *
   * The range and each of its keys count toward the server's limit of operations per transaction,
   * 128 by default. Beyond it, `atomically` rejects and writes nothing.
   */
  map<Value extends Base = Base>(prefix: Bytes, options?: AtomicMapOptions): Promise<Map<string, Value>>;
}

/** The argument of the callback of {@link atomically}: an {@link Atomic} that also reads ranges. */
export interface AtomicWithRanges extends Atomic {
  /** Reads and writes JSON values: `await atomic.json.map<User>('user/', { limit: 10 })`. */
  readonly json: AtomicValuesWithRanges<unknown>;
  /** Reads and writes string values. */
  readonly text: AtomicValuesWithRanges<string>;
}

/**
 * The callback's argument, by the type parameter `Kind`, which callers omit. A call gets its default.
 * A mock of {@link atomically} sees only its constraint, and so may pass an `Atomic` without ranges.
 */
type AtomicArguments = {
  readonly real: AtomicWithRanges;
  readonly [mock: string]: Atomic;
};

/**
 * Runs `body` as an optimistic transaction and resolves with its result. `body` runs again whenever
 * a key or a range that it read was modified concurrently, so it must have no side effects other
 * than through its argument, an {@link AtomicWithRanges}. If it throws, nothing is written. After a
 * conflict, a client runs its transactions on the same key or prefix one at a time.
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
export async function atomically<T, Kind extends string = 'real'>(
  space: Space,
  body: (atomic: AtomicArguments[Kind]) => Promise<T>,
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

const mapNames: OptionTable<AtomicMapOptions> = { ...boundNames, reverse: 'flag', after: true, limit: 'number' };

const noLeases: ReadonlyMap<number, bigint> = new Map();
const emptySnapshot: Snapshot = { revision: 0, pairs: new Map() };

async function fetchAll(space: Space, keys: readonly Key[], call: CallOptions): Promise<Snapshot> {
  if (keys.length === 0) return emptySnapshot;
  const response = await space.kv.txn({ success: keys.map((key) => op.get(keyToBytes(key))) }, call);
  return snapshotOf(keys, response);
}

function snapshotOf(keys: readonly Key[], { header, responses }: TxnResponse): Snapshot {
  if (keys.length === 0) return emptySnapshot;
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

/** Explains why a commit with ranges was too large. Returns any other error unchanged. */
function explainSize(cause: unknown, compareCount: number, writeCount: number): unknown {
  const hasTooManyOps = cause instanceof KvError && cause.code === 'tooManyOps';
  if (!hasTooManyOps && !isTooLarge(cause)) return cause;
  const error = new KvError(hasTooManyOps ? 'tooManyOps' : 'requestTooLarge', { cause });
  error.message =
    `atomically wrote nothing, because the transaction is too large (keys and ranges to check: ${compareCount}, ` +
    `writes: ${writeCount}); give map a limit or narrower bounds, write less, or raise ` +
    (hasTooManyOps ? 'maxTxnOps (--max-txn-ops)' : 'maxRequestBytes (--max-request-bytes)');
  return error;
}

/** One attempt of a transaction. */
class Attempt implements AtomicWithRanges {
  readonly json: AtomicValuesWithRanges<unknown> = this.#valuesOf(jsonCodec);
  readonly text: AtomicValuesWithRanges<string> = this.#valuesOf(textCodec);
  readonly #space: Space;
  readonly #isolation: Isolation;
  readonly #reads: ReadSet;
  readonly #writes = new Map<Key, Write>();
  /** The prefixes of the ranges that were read. */
  readonly #prefixes: Key[] = [];
  /** True once the callback has returned. */
  #hasReturned = false;

  constructor(space: Space, options: { isolation: Isolation; known: Snapshot; reading: CallOptions }) {
    const { isolation, known, reading } = options;
    const readsOneRevision = isolation === 'serializable' || isolation === 'serializableSnapshot';
    this.#space = space;
    this.#isolation = isolation;
    this.#reads = new ReadSet(space, { readsOneRevision, known, call: reading });
  }

  /** The keys and prefixes that were read or written. */
  get keys(): ReadonlySet<Key> {
    return new Set([...this.#reads.singleKeys, ...this.#prefixes, ...this.#writes.keys()]);
  }

  /** Runs the callback. Returns its result, or `stale` if the read revision was compacted. */
  async try<T>(body: (atomic: AtomicWithRanges) => Promise<T>): Promise<{ readonly returned: T } | 'stale'> {
    try {
      return { returned: await body(this) };
    } catch (error) {
      // The callback's own `compacted` errors are not retried.
      if (this.#reads.wasCompacted && isCompacted(error)) return 'stale';
      throw error;
    }
  }

  async get(key: Bytes): Promise<Buffer | undefined> {
    const name = keyFromBytes(toBuffer(key));
    const write = this.#writes.get(name);
    return write === undefined ? (await this.#reads.get(name))?.value : write.value;
  }

  async revision(key: Bytes): Promise<number> {
    return (await this.#reads.get(keyFromBytes(toBuffer(key))))?.modRevision ?? 0;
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
    const keys = this.#reads.singleKeys;
    if (this.#reads.isEmpty && this.#writes.size === 0) return undefined;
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
    const compare = this.#checks();
    const sent = this.#space.kv.txn({ compare, success, failure }, call);
    if (!this.#reads.hasRanges) return sent;
    return sent.catch((error: unknown) => Promise.reject(explainSize(error, compare.length, success.length)));
  }

  /** Rejects writes after the callback has returned, which would otherwise be silently lost. */
  #checkActive(): void {
    if (this.#hasReturned) throw new Error('write after the callback of atomically has returned: await each call');
  }

  #valuesOf<Base>(codec: ValueCodec<Base>): AtomicValuesWithRanges<Base> {
    return {
      get: async <Value extends Base>(given: Bytes) => {
        const key = copyToBuffer(given);
        const value = await this.get(key);
        return value === undefined ? undefined : (readValue(codec, { key, value }) as Value);
      },
      map: async <Value extends Base>(prefix: Bytes, options: AtomicMapOptions = {}) => {
        const pairs = await this.#range(prefix, parseStrictOptions('map', options, mapNames));
        return new Map(pairs.map((pair) => [pair.key.toString(), readValue(codec, pair) as Value]));
      },
      put: (key, value, options) => this.put(key, codec.encode(value), options),
    };
  }

  #range(prefix: Bytes, options: AtomicMapOptions): Promise<Pair[]> {
    const { reverse = false, limit } = options;
    const span = spanOf(prefix, options);
    this.#prefixes.push(keyFromBytes(toBuffer(prefix)));
    return this.#reads.range({ span, reverse, limit: parseLimit(limit), writes: new Map(this.#writes) });
  }

  #checks(): Compare[] {
    if (this.#isolation === 'readCommitted') return [];
    return this.#reads.comparisons(this.#isolation === 'serializableSnapshot' ? [...this.#writes.keys()] : []);
  }
}
