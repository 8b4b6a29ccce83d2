/**
 * A read-through cache that all processes share.
 *
 * @module cache
 */

import { inspect, types } from 'node:util';
import { sleep, unlessAborted, unreferenced, withSignal } from '@quorate/base';
import { ClosedError, EventType, type Limits, type ValueSpace, type WatchEvent } from '@quorate/client';
import {
  callListener,
  checkArgumentCount,
  checkTtl,
  errorText,
  isTransient,
  limitNames,
  type OptionTable,
  parseOptions,
  warn,
  warnOfMilliseconds,
  within,
} from '@quorate/client/internal';
import type { Found } from './cache/entry.ts';
import { LocalCopies } from './cache/local-copies.ts';
import { StoredEntries } from './cache/stored-entries.ts';
import { callLimits } from './shared/call-limits.ts';
import { followChanges } from './shared/changes.ts';
import { checkSpace } from './shared/check-space.ts';

/** Options of a cache. */
export interface CacheOptions {
  /** Seconds until an entry expires, unless the call that stores it has its own `ttl`. */
  readonly ttl: number;
  /**
   * Approximate size of the LRU cache in each process. Default: 16 MiB. With 0, every `get` reads
   * from the cluster.
   */
  readonly localBytesMax?: number;
  /**
   * Milliseconds that a loader may run. After that, `get` rejects with a `TimeoutError` and another
   * process can load the value. Default: 60,000. `Infinity` disables the limit.
   */
  readonly loaderTimeoutMs?: number | undefined;
  /**
   * Called when a loaded value is returned but cannot be stored, for example because it is too
   * large. Default: a process warning, at most once per minute.
   */
  readonly onStoreError?: ((error: unknown, key: string) => void) | undefined;
}

/** Options of {@link Cache.set}. */
export interface CacheSetOptions extends Limits {
  /** Seconds until this entry expires. Default: the `ttl` of the cache. */
  readonly ttl?: number | undefined;
}

/**
 * Options of {@link Cache.get} with a loader. `timeoutMs` and `signal` limit how long this caller
 * waits; the load continues for the other callers.
 */
export interface CacheLoadOptions extends CacheSetOptions, Pick<CacheOptions, 'loaderTimeoutMs'> {}

/** The key of an entry. A number is the same key as its decimal text. */
export type CacheKey = string | number | bigint;

type Loader<Value> = (context: { readonly signal: AbortSignal }) => Value | Promise<Value>;

const optionNames: OptionTable<CacheOptions> = {
  ttl: 'number',
  localBytesMax: 'number',
  loaderTimeoutMs: 'number',
  onStoreError: 'callback',
};
const setNames: OptionTable<CacheSetOptions> = { ...limitNames, ttl: 'number' };
const loadNames: OptionTable<CacheLoadOptions> = { ...setNames, loaderTimeoutMs: 'number' };
const localBytesDefault = 16 * 1024 * 1024;
const loaderTimeoutDefaultMs = 60_000;
const warningIntervalMs = 60_000;
const outagePollMs = 500;

/**
 * Caches values that one process loads and all processes use until they expire.
 *
 * While one process loads a value, the others wait for it. If that process fails or crashes,
 * another one takes over. Each process also keeps recently used values in memory, where changes
 * arrive within milliseconds. While the cluster is unreachable, each process loads values itself.
 *
 * Values are stored as JSON; use null for a missing record. A returned value is deeply frozen, because
 * all callers in a process share it. To modify it, make a copy with `structuredClone`.
 *
 * - If a key is deleted during its load, the value is returned but not cached, because it may be
 *   stale.
 * - Stored entries keep their TTL, so call `clear` if a shorter `ttl` must apply to them.
 * - Changes no longer reach a process whose permission to read the cache was revoked.
 * - Caches with different names are independent. A name that contains the segment `/values` or
 *   `/claims` is a TypeError.
 *
 * @example
 * ```ts
 * const users = new Cache<User>(db, 'users', { ttl: 60 });
 * const user = await users.get(id, () => loadUser(id));
 * ```
 */
export class Cache<Value = unknown> {
  readonly #db: ValueSpace;
  readonly #name: string;
  readonly #prefix: string;
  readonly #options: CacheOptions;
  readonly #stored: StoredEntries<Value>;
  readonly #copies: LocalCopies<Value>;
  /** Loads in flight, shared by all callers in this process. */
  readonly #loads = new Map<string, Promise<Found<Value>>>();
  readonly #closed = new AbortController();
  #warnedAtMs = Number.NEGATIVE_INFINITY;
  #isPollingOutage = false;

  /** Caches with the same name share their entries. */
  constructor(db: ValueSpace, name: string, options: CacheOptions) {
    checkSpace('a cache', db);
    this.#options = parseOptions('a cache', options, optionNames);
    const { ttl, localBytesMax = localBytesDefault, loaderTimeoutMs } = this.#options;
    checkEntryTtl(ttl);
    checkLoaderTimeout(loaderTimeoutMs);
    checkOverlap(name);
    this.#db = db;
    this.#name = name;
    this.#prefix = `cache/${name}/`;
    this.#stored = new StoredEntries(db, this.#prefix, (error, key) => this.#reportStoreError(error, key));
    this.#copies = new LocalCopies(localBytesMax);
    if (localBytesMax > 0) void this.#follow();
  }

  /**
   * Returns the value of a key. On a miss, calls `load`, unless another process is already loading
   * it. If `load` throws, the call rejects and nothing is cached.
   */
  get(key: CacheKey, load: () => Value | Promise<Value>): Promise<Value>;
  /** With options, `load` also receives a signal that aborts after `loaderTimeoutMs`. */
  get(
    key: CacheKey,
    load: (context: { readonly signal: AbortSignal }) => Value | Promise<Value>,
    options: CacheLoadOptions,
  ): Promise<Value>;
  /** Returns the value of a key, or undefined on a miss. */
  get(key: CacheKey, limits?: Limits): Promise<Value | undefined>;
  async get(
    cacheKey: CacheKey,
    loadOrLimits?: Loader<Value> | Limits,
    options?: CacheLoadOptions,
    ...extra: unknown[]
  ): Promise<Value | undefined> {
    checkArgumentCount('get(key, load, options)', extra);
    const key = keyText(cacheKey);
    const load = typeof loadOrLimits === 'function' ? loadOrLimits : undefined;
    if (typeof loadOrLimits === 'object') checkArgumentCount('get(key, limits)', [options]);
    const given = load === undefined ? (loadOrLimits ?? options) : options;
    const parsed = given === undefined ? undefined : parseGetOptions(given as CacheLoadOptions, load !== undefined);
    const { timeoutMs, signal } = parsed ?? {};
    this.#closed.signal.throwIfAborted();
    signal?.throwIfAborted();
    const copy = this.#copies.use(key, (one) => this.#stored.isFresh(one));
    if (copy !== undefined) return copy.entry.value;
    if (load === undefined)
      return (await this.#copies.fill(key, () => this.#stored.read(key, { timeoutMs, signal })))?.entry.value;
    const loading = this.#loads.get(key) ?? this.#startLoad(key, load, parsed);
    if (timeoutMs === undefined && signal === undefined) return (await loading).entry.value;
    return (await within(this.#db, { timeoutMs, signal }, (limit) => unlessAborted(loading, limit))).entry.value;
  }

  /**
   * Stores a value, replacing the current one. Await it before you delete the key: otherwise the
   * `delete` can overtake it, and the value remains until it expires.
   */
  set(key: CacheKey, value: Value, options?: CacheSetOptions): Promise<void>;
  async set(cacheKey: CacheKey, value: Value, options: CacheSetOptions = {}, ...extra: unknown[]): Promise<void> {
    checkArgumentCount('set(key, value, options)', extra);
    const { ttl = this.#options.ttl, ...limits } = parseOptions('set', options, setNames);
    const key = keyText(cacheKey);
    checkEntryTtl(ttl);
    this.#invalidate(key, await this.#stored.put(key, value, ttl, limits));
  }

  /**
   * Invalidates an entry, including one that is being loaded. Returns whether it existed and had not
   * expired, which is true for only one of several concurrent calls.
   */
  delete(key: CacheKey, limits?: Limits): Promise<boolean>;
  async delete(cacheKey: CacheKey, given: Limits = {}, ...extra: unknown[]): Promise<boolean> {
    const limits = callLimits('delete(key, limits)', given, extra);
    const key = keyText(cacheKey);
    const { revision, isDeleted } = await this.#stored.delete(key, limits);
    this.#invalidate(key, revision);
    return isDeleted;
  }

  /** Deletes all entries. */
  async clear(limits: Limits = {}): Promise<void> {
    await this.#stored.clear(parseOptions('clear', limits, limitNames));
    this.#loads.clear();
    this.#copies.clear();
  }

  /** Stops watching for changes. Entries stay in the cluster until they expire. */
  close(): void {
    this.#closed.abort(new ClosedError({ details: 'the cache is closed' }));
  }

  #startLoad(key: string, load: Loader<Value>, options: CacheLoadOptions | undefined): Promise<Found<Value>> {
    const ttl = options?.ttl ?? this.#options.ttl;
    const timeoutMs = options?.loaderTimeoutMs ?? this.#options.loaderTimeoutMs ?? loaderTimeoutDefaultMs;
    checkEntryTtl(ttl);
    checkLoaderTimeout(timeoutMs);
    const timeoutError = (): unknown =>
      new DOMException(`the loader of ${this.#describe(key)} timed out after ${timeoutMs} ms`, 'TimeoutError');
    // Without options, the loader may be a function whose optional parameters mean something else.
    const call = async (signal: AbortSignal): Promise<Value> =>
      options === undefined ? (load as () => Value)() : load({ signal });
    // A loader that never settles must not delay the exit of the process.
    const clock = unreferenced(this.#db.clock);
    const loadInTime = (): Promise<Value> =>
      withSignal({ clock, signals: [], timeoutMs, timeoutError }, (signal) => unlessAborted(call(signal), signal));
    const loading = this.#copies.fill(key, () => this.#stored.readOrLoad(key, ttl, loadInTime));
    this.#loads.set(key, loading);
    const finish = (): void => {
      if (this.#loads.get(key) === loading) this.#loads.delete(key);
      if (this.#copies.hasOfflineCopies && !this.#isPollingOutage) void this.#pollOutage(key);
    };
    loading.then(finish, finish);
    return loading;
  }

  /**
   * Drops the values that were loaded during an outage once the cluster responds again. They are not
   * stored, so a `delete` in another process would cause no event.
   */
  async #pollOutage(key: string): Promise<void> {
    const { signal } = this.#closed;
    const isUnreachable = (): Promise<boolean> => this.#stored.read(key, { signal }).then(() => false, isTransient);
    this.#isPollingOutage = true;
    do await sleep(this.#db.clock, outagePollMs, signal);
    while (!signal.aborted && this.#copies.hasOfflineCopies && (await isUnreachable()));
    this.#isPollingOutage = false;
    this.#copies.dropOfflineCopies();
  }

  /** Ensures that later calls return nothing older than `revision`. */
  #invalidate(key: string, revision: number): void {
    this.#loads.delete(key);
    this.#copies.change(key, revision, () => undefined);
  }

  #reportStoreError(error: unknown, key: string): void {
    const nowMs = this.#db.clock.nowMs();
    if (this.#options.onStoreError !== undefined) callListener(this.#options.onStoreError, error, key);
    else if (nowMs - this.#warnedAtMs >= warningIntervalMs) {
      this.#warnedAtMs = nowMs;
      warn(`cannot store ${this.#describe(key)}, so it is returned uncached: ${errorText(error)}`);
    }
  }

  #describe(key: string): string {
    return `key ${inspect(key, { maxStringLength: 100 })} of cache ${inspect(this.#name)}`;
  }

  /** Keeps the local copies current until the cache or the client is closed. */
  async #follow(): Promise<void> {
    await followChanges(this.#db, this.#prefix, this.#closed.signal, {
      begin: () => this.#copies.begin(),
      change: (event) => this.#see(event),
    });
    this.#copies.end();
  }

  #see({ type, kv }: WatchEvent): void {
    const kind = this.#stored.kindOf(kv.key.toString());
    if (kind === undefined) return;
    const { isClaim, name } = kind;
    const isDelete = type === EventType.DELETE;
    if (!isClaim) {
      this.#copies.change(name, kv.modRevision, () => (isDelete ? undefined : this.#stored.parse(kv)));
      return;
    }
    // Another process revoked the claim, so the value that is being loaded here is stale.
    if (isDelete && this.#stored.isClaimed(name)) this.#loads.delete(name);
  }
}

/**
 * Returns the key as UTF-8 stores it, which is how watch events name it. Throws TypeError for keys
 * whose texts would collide. Accepts an object that overrides `toString`, such as a URL.
 */
function keyText(key: unknown): string {
  if (typeof key === 'string') return wellFormed(key);
  const isLossy = typeof key === 'function' || Array.isArray(key) || ArrayBuffer.isView(key) || types.isDate(key);
  const text = key === undefined || key === null || isLossy ? undefined : String(key);
  if (text !== undefined && !text.startsWith('[object ')) return wellFormed(text);
  throw new TypeError(`a cache key must be a string or a number, not ${inspect(key, { depth: 0 })}`);
}

function wellFormed(text: string): string {
  // Node.js 20 has this method of ES2024.
  return (text as string & { toWellFormed(): string }).toWellFormed();
}

function checkOverlap(name: string): void {
  const outer = /^(.*?)\/(?:values|claims)(?:\/|$)/s.exec(name)?.[1];
  if (outer === undefined) return;
  const text = `the keys of cache ${inspect(name)} overlap with those of a cache named ${inspect(outer)}`;
  throw new TypeError(`${text}; avoid "/values" and "/claims" in the name of a cache`);
}

function checkEntryTtl(ttl: number): void {
  checkTtl(ttl);
  warnOfMilliseconds('a cache entry', ttl);
}

function checkLoaderTimeout(timeoutMs: number | undefined): void {
  if (timeoutMs !== undefined && !(typeof timeoutMs === 'number' && timeoutMs > 0))
    throw new TypeError(`loaderTimeoutMs must be a number above 0, not ${inspect(timeoutMs)}`);
}

function parseGetOptions(given: CacheLoadOptions, hasLoader: boolean): CacheLoadOptions {
  return hasLoader ? parseOptions('get', given, loadNames) : parseOptions<Limits>('get', given, limitNames);
}
