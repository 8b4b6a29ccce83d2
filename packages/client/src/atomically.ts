/**
 * Software transactional memory, as clientv3/concurrency has it: a function reads and writes keys
 * as if it were alone, and runs again after a conflict. What it wrote is put in place by one
 * transaction that checks what it read.
 */
import { type Key, keyFromBytes, keyToBytes, unlessAborted } from '@quorate/base';
import { type Compare, type KeyValue, PutRequest, RequestOp, type TxnResponse } from '@quorate/proto';
import { type Bytes, toBuffer } from './bytes.ts';
import { type CallOptions, callNames } from './call.ts';
import type { RetryMode } from './call-retry.ts';
import { checkNames, type OptionTable } from './check-options.ts';
import type { Turn } from './conflict-turns.ts';
import { isCompacted } from './range-follower.ts';
import type { PutOptions } from './ranges.ts';
import type { Space } from './space.ts';
import { type Limits, limitNames, within } from './time-limits.ts';
import { checkTtl, underLeases } from './ttl-leases.ts';
import { compare, op } from './txn.ts';
import { jsonCodec, readValue, textCodec, type ValueCodec } from './value-codec.ts';

/**
 * `serializableSnapshot`: all reads are of one revision, and neither what was read nor what is
 * written has changed since · `serializable`: all reads are of one revision, and what was read has
 * not changed since · `repeatableReads`: reads are of different moments, and what was read has not
 * changed since · `readCommitted`: reads are of different moments, and nothing is checked.
 */
export type Isolation = (typeof isolations)[number];

const isolations = ['serializableSnapshot', 'serializable', 'repeatableReads', 'readCommitted'] as const;

/** How to run a function atomically; the limits are for all its runs. */
export interface AtomicOptions extends Limits {
  /** Default `serializableSnapshot`. */
  readonly isolation?: Isolation;
  /** Keys that will be read, fetched in one request before the first run. */
  readonly prefetch?: readonly Bytes[];
  /**
   * `always`: a commit whose outcome is unknown is tried again. When it had taken effect, the check
   * fails and the function runs once more on its own result. Default `safe`: such a commit rejects
   * with RpcError.
   */
  readonly retry?: RetryMode;
}

/** How to write a key in a transaction. */
export interface AtomicPutOptions extends Pick<PutOptions, 'lease' | 'ignoreLease'> {
  /** Seconds after which the key is deleted, unless it was written again; instead of `lease`. */
  readonly ttl?: number;
}

/** Values of one kind, as {@link Values} has them outside of transactions. */
export interface AtomicValues<Base> {
  /** The value; undefined when there is no such key. Sees the function's own writes. */
  get<Value extends Base = Base>(key: Bytes): Promise<Value | undefined>;
  /** Writes a value, once the transaction takes effect. */
  put<Value extends Base = Base>(key: Bytes, value: Value, options?: AtomicPutOptions): void;
}

/** Reads and writes of one transaction; of no use after the function has returned. */
export interface Atomic {
  /** Values as JSON: `await atomic.json.get<User>('user/1')`. */
  readonly json: AtomicValues<unknown>;
  /** Values as strings. */
  readonly text: AtomicValues<string>;
  /** The value; undefined when there is no such key. Sees the function's own writes. */
  get(key: Bytes): Promise<Buffer | undefined>;
  /** The revision that last changed the key, 0 when there is none; own writes are not counted. */
  revision(key: Bytes): Promise<number>;
  /** Writes a key, once the transaction takes effect. */
  put(key: Bytes, value: Bytes, options?: AtomicPutOptions): void;
  /** Deletes a key, once the transaction takes effect. */
  delete(key: Bytes): void;
}

/**
 * Reads and changes keys in one transaction. `body` runs again whenever a key that it read was
 * changed meanwhile; resolves with what its last run returned. It must have no other effects than
 * through what it is given. When it throws, nothing is written. Transactions of one client that met
 * a conflict go one after the other, key by key.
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
  checkNames('atomically', options, atomicNames);
  const { isolation = 'serializableSnapshot', prefetch = [], retry = 'safe', timeoutMs } = options;
  if (!isolations.includes(isolation))
    throw new TypeError(`isolation must be one of ${isolations.join(', ')}, not ${JSON.stringify(isolation)}`);
  const run = async (signal: AbortSignal): Promise<T> => {
    const call: CallOptions = { signal, timeoutMs, retry };
    // To read again is harmless.
    const reading: CallOptions = retry === 'never' ? { ...call, retry: 'safe' } : call;
    const keys = [...new Set(prefetch.map((key) => keyFromBytes(toBuffer(key))))];
    let turn: Turn | undefined;
    try {
      for (let known = await fetchAll(space, keys, reading); ; ) {
        const attempt = new Run(space, { isolation, known, reading });
        const value = await attempt.try(body);
        if (value === 'stale') {
          known = nothing;
          continue;
        }
        const conflict = await attempt.commit(call);
        if (conflict === undefined) return value.returned;
        known = conflict;
        if (turn !== undefined) continue;
        turn = await space.kv.turns.take(attempt.keys, { clock: space.clock, signal });
        if (turn.hasWaited) known = await fetchAll(space, [...conflict.pairs.keys()], reading);
      }
    } finally {
      turn?.end();
    }
  };
  // The function may wait for something that knows nothing of the signal. It writes nothing then.
  return within(space, options, (signal) => unlessAborted(run(signal), signal));
}

const atomicNames: OptionTable<AtomicOptions> = {
  isolation: true,
  prefetch: true,
  retry: callNames.retry,
  ...limitNames,
};

/** Keys read at one revision. */
interface Snapshot {
  /** 0 before anything was read. */
  readonly revision: number;
  readonly pairs: ReadonlyMap<Key, KeyValue | undefined>;
}

const noLeases: ReadonlyMap<number, bigint> = new Map();
const nothing: Snapshot = { revision: 0, pairs: new Map() };

async function fetchAll(space: Space, keys: readonly Key[], call: CallOptions): Promise<Snapshot> {
  if (keys.length === 0) return nothing;
  const response = await space.kv.txn({ success: keys.map((key) => op.get(keyToBytes(key))) }, call);
  return snapshotOf(keys, response);
}

function snapshotOf(keys: readonly Key[], { header, responses }: TxnResponse): Snapshot {
  const pairs = keys.map((key, i) => [key, responses[i]?.responseRange?.kvs[0]] as const);
  return { revision: header?.revision ?? 0, pairs: new Map(pairs) };
}

interface Write {
  readonly op: RequestOp;
  /** Seconds; the operation gets its lease when it is sent. */
  readonly ttl?: number | undefined;
  /** Undefined for a deletion. */
  readonly value: Buffer | undefined;
}

function opOf({ op, ttl }: Write, leases: ReadonlyMap<number, bigint>): RequestOp {
  if (ttl === undefined) return op;
  return RequestOp.create({ requestPut: PutRequest.create({ ...op.requestPut, lease: leases.get(ttl)! }) });
}

/** One run of the function. */
class Run implements Atomic {
  readonly json: AtomicValues<unknown> = this.#valuesOf(jsonCodec);
  readonly text: AtomicValues<string> = this.#valuesOf(textCodec);
  readonly #space: Space;
  readonly #isolation: Isolation;
  /** How to read. */
  readonly #reading: CallOptions;
  /** Fetched before this run, and of the same revision as its reads if that matters. */
  readonly #known: Snapshot;
  readonly #reads = new Map<Key, KeyValue | undefined>();
  readonly #writes = new Map<Key, Write>();
  /** Reads that did not come back: two reads of a key are one. */
  readonly #fetches = new Map<Key, Promise<KeyValue | undefined>>();
  /** The revision of the first read, and when reads are of one revision the one of all. */
  #revision: number;
  /** The first read, which decides about the revision of the others. */
  #first: Promise<unknown> | undefined;
  /** The function has returned. */
  #isOver = false;
  /**
   * One of this run's reads hit a compaction. The function's own `compacted` errors are permanent.
   */
  #wasCompacted = false;

  constructor(space: Space, options: { isolation: Isolation; known: Snapshot; reading: CallOptions }) {
    this.#space = space;
    this.#isolation = options.isolation;
    this.#known = options.known;
    this.#reading = options.reading;
    this.#revision = options.known.revision;
  }

  /** All that were read or written. */
  get keys(): ReadonlySet<Key> {
    return new Set([...this.#reads.keys(), ...this.#writes.keys()]);
  }

  /**
   * Runs the function and returns its result; `stale` when the revision was compacted away
   * meanwhile.
   */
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

  put(key: Bytes, value: Bytes, options: AtomicPutOptions = {}): void {
    this.#mustRun();
    const { ttl, ...rest } = options;
    if (ttl !== undefined) checkTtl(ttl);
    if (ttl !== undefined && (rest.lease !== undefined || rest.ignoreLease === true))
      throw new TypeError('ttl makes a lease of its own: leave out lease and ignoreLease');
    this.#writes.set(keyFromBytes(toBuffer(key)), { op: op.put(key, value, rest), ttl, value: toBuffer(value) });
  }

  delete(key: Bytes): void {
    this.#mustRun();
    this.#writes.set(keyFromBytes(toBuffer(key)), { op: op.delete(key), value: undefined });
  }

  /** Undefined when the writes took effect, otherwise what was read, as it is now. */
  async commit(call: CallOptions): Promise<Snapshot | undefined> {
    this.#isOver = true;
    const keys = [...this.#reads.keys()];
    if (keys.length === 0 && this.#writes.size === 0) return undefined;
    const ttls = new Set([...this.#writes.values()].flatMap(({ ttl }) => ttl ?? []));
    let response: TxnResponse;
    if (ttls.size === 0) response = await this.#send(keys, noLeases, call);
    else {
      await underLeases(this.#space, ttls, call, async (leases) => {
        response = await this.#send(keys, leases, call);
        // An earlier attempt may have taken effect, and this one have met its result.
        return response.succeeded || call.retry === 'always';
      });
    }
    return response!.succeeded ? undefined : snapshotOf(keys, response!);
  }

  #send(reads: readonly Key[], leases: ReadonlyMap<number, bigint>, call: CallOptions): Promise<TxnResponse> {
    const success = [...this.#writes.values()].map((write) => opOf(write, leases));
    // Read at once what the next run will read.
    const failure = reads.map((key) => op.get(keyToBytes(key)));
    return this.#space.kv.txn({ compare: this.#checks(), success, failure }, call);
  }

  /** A write that comes too late would be lost without a word. */
  #mustRun(): void {
    if (this.#isOver) throw new Error('the function of atomically has returned before this write: await each call');
  }

  #valuesOf<Base>(codec: ValueCodec<Base>): AtomicValues<Base> {
    return {
      get: async <Value extends Base>(key: Bytes) => {
        const value = await this.get(key);
        return value === undefined ? undefined : (readValue(codec, { key: toBuffer(key), value }) as Value);
      },
      put: (key, value, options) => this.put(key, codec.encode(value), options),
    };
  }

  get #isOfOneRevision(): boolean {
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
    if (!this.#isOfOneRevision || this.#revision !== 0) return this.#ask(key);
    if (this.#first !== undefined) {
      await this.#first;
      return this.#ask(key);
    }
    const first = this.#ask(key);
    this.#first = first;
    return first;
  }

  async #ask(key: Key): Promise<KeyValue | undefined> {
    const at = this.#isOfOneRevision ? { revision: this.#revision } : {};
    const { kvs, header } = await this.#space.kv.get(keyToBytes(key), at, this.#reading).catch((error: unknown) => {
      this.#wasCompacted ||= isCompacted(error);
      throw error;
    });
    if (this.#revision === 0) this.#revision = header?.revision ?? 0;
    return kvs[0];
  }
}
