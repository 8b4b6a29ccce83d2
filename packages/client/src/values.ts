/**
 * Typed values (`text`, `json`, `bytes`): get, put with a `ttl` or `ifRevision`, `touch` to renew
 * the time to live, update, scan, watch; how they are encoded: `value-codec.ts`.
 */
import { inspect } from 'node:util';
import type { Compare, KeyValue } from '@quorate/proto';
import { type Bytes, toBuffer } from './bytes.ts';
import { type CallOptions, callNames } from './call.ts';
import { checkArgumentCount, checkOnly, type OptionTable } from './check-options.ts';
import { callListener } from './listener.ts';
import { LiveMap, type LiveMapOptions } from './live-map.ts';
import { putMany } from './many-puts.ts';
import { type MirrorOptions, pagesOf } from './mirror.ts';
import type { PutOptions } from './ranges.ts';
import type { Space } from './space.ts';
import { limitNames } from './time-limits.ts';
import { checkTtl, underLeases } from './ttl-leases.ts';
import { compare, op } from './txn.ts';
import { readValue, type ValueCodec } from './value-codec.ts';
import { type Change, type UpdateOptions, ValueUpdates } from './value-updates.ts';
import { ValueWatcher, type ValueWatchOptions } from './value-watcher.ts';

/** A value with its place in history. */
export interface Entry<Value> {
  /** Undefined when there is no such key. */
  readonly value: Value | undefined;
  /** The revision that last wrote the key; 0 when there is none. */
  readonly revision: number;
}

/** Which value a key must have for a change of it. */
export interface IfRevision {
  /**
   * Only if the key was last written at this revision, as {@link Values.entry} tells it; 0: only if
   * there is no such key.
   */
  readonly ifRevision: number;
}

/** How to write a value. */
export interface PutValueOptions extends CallOptions {
  /**
   * Seconds after which the key is deleted, unless it was written again; a put without `ttl` keeps
   * it for good. At least 2 (one and a half election time-outs). When a program writes many keys
   * that are to end at about the same time, they end up to 5 % later, because they share leases.
   * The time restarts when the cluster gets another leader or its only member restarts, as in etcd:
   * where the exact time matters, store it in the value, and let readers check it.
   */
  readonly ttl?: number;
}

/** Which keys to read, and how. */
export interface ScanOptions extends CallOptions, Pick<MirrorOptions, 'pageKeys'> {
  /** What the keys were at this revision; 0, the default: now. */
  readonly revision?: number;
  /** Only keys behind this one: the last of the page before. */
  readonly after?: Bytes | undefined;
  /** Highest number of keys; 0, the default, means all. */
  readonly limit?: number;
  /**
   * Called with the error of a value that cannot be read, which is passed over. Default: the scan
   * ends with that error.
   */
  readonly onInvalid?: ((error: unknown) => void) | undefined;
}

/** Which keys to read page by page, and how. */
export interface PagesOptions extends Omit<ScanOptions, 'pageKeys'> {
  /** Keys of a page; default 1,000. */
  readonly limit?: number;
}

/** Returns the revision at which it wrote; undefined when it did not. */
type Write = (lease: { readonly lease?: bigint }, call: CallOptions) => Promise<number | undefined>;

/** As JSON.parse, a change of JSON need not name the type: `(count = 0) => count + 1`. */
// biome-ignore lint/suspicious/noExplicitAny: a parameter of type unknown would need a cast.
type Unchecked<Base> = unknown extends Base ? any : Base;

const ifRevisionNames: OptionTable<CallOptions & IfRevision> = { ...callNames, ifRevision: 'number' };
const putNames: OptionTable<PutValueOptions & IfRevision> = { ...ifRevisionNames, ttl: true };
const updateNames: OptionTable<UpdateOptions> = { ...limitNames, ttl: true };
const watchNames: OptionTable<ValueWatchOptions> = {
  exact: 'flag',
  startRevision: 'number',
  signal: 'signal',
  onInvalid: true,
};
const followNames: OptionTable<LiveMapOptions<unknown>> = {
  exact: 'flag',
  parse: true,
  timeoutMs: 'number',
  onChange: true,
  onInvalid: true,
  onProblem: true,
  signal: 'signal',
};
const scanNames: OptionTable<ScanOptions> = {
  ...callNames,
  revision: 'number',
  pageKeys: 'number',
  after: true,
  limit: 'number',
  onInvalid: true,
};

/**
 * Short ways to read and write values of one kind: text, JSON or bytes. A call may name the type of
 * the value, which is not checked.
 *
 * @example
 * ```ts
 * await client.json.put('user/1', { name: 'Ann' });
 * const user = await client.json.get<User>('user/1');
 * await client.text.put('token/1', 'abc', { ttl: 60 });
 * ```
 */
export class Values<Base> {
  readonly #space: Space;
  readonly #codec: ValueCodec<Base>;
  readonly #updates: ValueUpdates<Base>;

  /** @internal */
  constructor(space: Space, codec: ValueCodec<Base>) {
    this.#space = space;
    this.#codec = codec;
    this.#updates = new ValueUpdates(space, codec);
  }

  /** The value of a key; undefined when there is none. */
  async get<Value extends Base = Base>(key: Bytes, call?: CallOptions, ...extra: never[]): Promise<Value | undefined> {
    checkArgumentCount('get(key, options)', extra);
    if (call !== undefined) checkOnly('get', call, callNames);
    const { kvs } = await this.#space.kv.get(key, {}, call);
    return kvs[0] === undefined ? undefined : this.#read<Value>(kvs[0]);
  }

  /**
   * The value of a key with its revision, for a change that is to happen only if nobody else
   * changes the key meanwhile.
   *
   * @example
   * ```ts
   * const { value, revision } = await client.json.entry<Page>('page/1');
   * const saved = await client.json.save('page/1', edit(value), { ifRevision: revision });
   * ```
   */
  async entry<Value extends Base = Base>(key: Bytes, call?: CallOptions, ...extra: never[]): Promise<Entry<Value>> {
    checkArgumentCount('entry(key, options)', extra);
    if (call !== undefined) checkOnly('entry', call, callNames);
    const { kvs } = await this.#space.kv.get(key, {}, call);
    return kvs[0] === undefined
      ? { value: undefined, revision: 0 }
      : { value: this.#read<Value>(kvs[0]), revision: kvs[0].modRevision };
  }

  /**
   * Writes a value, with `ifRevision` only under that condition; then it returns whether it did.
   */
  put<Value extends Base = Base>(key: Bytes, value: Value, options: PutValueOptions & IfRevision): Promise<boolean>;
  put<Value extends Base = Base>(key: Bytes, value: Value, options?: PutValueOptions): Promise<void>;
  put<Value extends Base = Base>(
    key: Bytes,
    value: Value,
    options: PutValueOptions & Partial<IfRevision>,
  ): Promise<boolean | undefined>;
  async put(
    key: Bytes,
    value: Base,
    options: PutValueOptions & Partial<IfRevision> = {},
    ...extra: never[]
  ): Promise<unknown> {
    checkArgumentCount('put(key, value, options)', extra);
    const revision = await this.save(key, value, options);
    return Object.hasOwn(options, 'ifRevision') ? revision !== undefined : undefined;
  }

  /**
   * Writes a value as {@link put} does, and returns the revision at which it was written; undefined
   * when `ifRevision` kept it from being written.
   *
   * @example
   * ```ts
   * const revision = await client.json.save('page/1', page, { ifRevision: 0 });
   * ```
   */
  async save<Value extends Base = Base>(
    key: Bytes,
    value: Value,
    options: PutValueOptions & Partial<IfRevision> = {},
    ...extra: never[]
  ): Promise<number | undefined> {
    checkArgumentCount('save(key, value, options)', extra);
    const bytes = this.#codec.encode(value);
    const ifRevision = revisionOf(options);
    if (ifRevision === undefined) {
      const put: Write = async (lease, call) => (await this.#space.kv.put(key, bytes, lease, call)).header.revision;
      return this.#write(options, put);
    }
    checkOnly('put', options, putNames);
    const { ifRevision: _, ...rest } = options;
    return this.#putIf(compare.modRevision(key, '=', ifRevision), key, bytes, rest);
  }

  /**
   * Writes many values, a thousand at a time: those of a Map, an array of pairs, or what a
   * generator yields, each key once. Rejects with the first error; others may have been written
   * then.
   *
   * @example
   * ```ts
   * await client.json.putAll(users.map((user) => [`user/${user.id}`, user]));
   * ```
   */
  async putAll<Value extends Base = Base>(
    entries: Iterable<readonly [Bytes, Value]> | AsyncIterable<readonly [Bytes, Value]>,
    options: PutValueOptions = {},
    ...extra: never[]
  ): Promise<void> {
    checkArgumentCount('putAll(entries, options)', extra);
    await putMany(entries, ([key, value]) => this.put(key, value, options));
  }

  /**
   * Makes a new value from the present one, and returns it once it is stored. `change` runs again
   * when somebody else has changed the key meanwhile, so it must have no other effects; when it
   * throws, the key stays as it is. Changes of one key that are made at the same time are written
   * together, so that a program can count tens of thousands of events a second.
   *
   * @example
   * ```ts
   * const visits = await client.json.update<number>('visits', (count = 0) => count + 1);
   * ```
   */
  async update<Value extends Base = Unchecked<Base>>(
    key: Bytes,
    change: Change<Value>,
    options: UpdateOptions = {},
    ...extra: never[]
  ): Promise<Value> {
    checkArgumentCount('update(key, change, options)', extra);
    checkOnly('update', options, updateNames);
    if (typeof change !== 'function') throw new TypeError('update takes a function that makes the new value');
    if (options.ttl !== undefined) checkTtl(options.ttl);
    const changed = this.#updates.update(key, (value) => change(value as Value | undefined), options);
    return changed as Promise<Value>;
  }

  /**
   * Gives a key another time to live, with the value it has. Returns whether there is such a key.
   */
  async touch(
    key: Bytes,
    options: PutValueOptions & Required<Pick<PutValueOptions, 'ttl'>>,
    ...extra: never[]
  ): Promise<boolean> {
    checkArgumentCount('touch(key, options)', extra);
    checkTtl(options?.ttl);
    return (await this.#putIf(compare.version(key, '>', 0), key, '', options, { ignoreValue: true })) !== undefined;
  }

  /**
   * Puts the key if it does not exist, and returns whether it did. An existing key keeps its value
   * and time to live.
   */
  async create<Value extends Base = Base>(
    key: Bytes,
    value: Value,
    options: PutValueOptions = {},
    ...extra: never[]
  ): Promise<boolean> {
    checkArgumentCount('create(key, value, options)', extra);
    return (await this.#putIf(compare.version(key, '=', 0), key, this.#codec.encode(value), options)) !== undefined;
  }

  /** Deletes a key, with `ifRevision` only under that condition. Returns whether it did. */
  async delete(key: Bytes, options: CallOptions & Partial<IfRevision> = {}, ...extra: never[]): Promise<boolean> {
    checkArgumentCount('delete(key, options)', extra);
    checkOnly('delete', options, ifRevisionNames);
    const { ifRevision: _, ...call } = options;
    const ifRevision = revisionOf(options);
    if (ifRevision === undefined) return (await this.#space.kv.delete(key, {}, call)).deleted > 0;
    const isSame = [compare.modRevision(key, '=', ifRevision), compare.version(key, '>', 0)];
    return (await this.#space.kv.txn({ compare: isSame, success: [op.delete(key)] }, call)).succeeded;
  }

  /** Reads all keys that begin with `prefix`, at one revision. */
  async map<Value extends Base = Base>(
    prefix: Bytes,
    options: ScanOptions = {},
    ...extra: never[]
  ): Promise<Map<string, Value>> {
    checkArgumentCount('map(prefix, options)', extra);
    const found = new Map<string, Value>();
    for await (const [key, value] of this.scan<Value>(prefix, options)) found.set(key, value);
    return found;
  }

  /**
   * Reads the keys that begin with `prefix` one by one, however many there are: in pages, all at
   * one revision, in the order of keys.
   */
  async *scan<Value extends Base = Base>(
    prefix: Bytes,
    options: ScanOptions = {},
    ...extra: never[]
  ): AsyncGenerator<[string, Value], void, undefined> {
    checkArgumentCount('scan(prefix, options)', extra);
    checkOnly('scan', options, scanNames);
    const { revision = 0, pageKeys = 1_000, after = '', limit = 0, onInvalid, ...call } = options;
    const range = { prefix: toBuffer(prefix), revision, pageKeys, after: toBuffer(after, 'after'), limit };
    // A caller that passes only the rest of a key would get the first page for ever.
    if (range.after.length > 0 && range.after.compare(range.prefix) < 0)
      throw new TypeError(`after must be a whole key, which begins with ${inspect(String(range.prefix))}`);
    if (!(Number.isInteger(limit) && limit >= 0) && limit !== Number.POSITIVE_INFINITY)
      throw new TypeError(`limit must be a count, not ${inspect(limit)}`);
    for await (const { kvs } of pagesOf(this.#space, range, call)) {
      for (const kv of kvs) {
        let value: Value;
        try {
          value = this.#read<Value>(kv);
        } catch (error) {
          if (onInvalid === undefined) throw error;
          callListener(onInvalid, error);
          continue;
        }
        yield [kv.key.toString(), value];
      }
    }
  }

  /**
   * Reads the keys that begin with `prefix` page by page, as maps, all at one revision.
   *
   * @example
   * ```ts
   * for await (const page of client.json.pages<User>('user/', { limit: 100 })) {
   *   await notify([...page.values()]);
   * }
   * ```
   */
  async *pages<Value extends Base = Base>(
    prefix: Bytes,
    { limit: pageKeys = 1_000, ...options }: PagesOptions = {},
    ...extra: never[]
  ): AsyncGenerator<Map<string, Value>, void, undefined> {
    checkArgumentCount('pages(prefix, options)', extra);
    let page = new Map<string, Value>();
    for await (const [key, value] of this.scan<Value>(prefix, { ...options, pageKeys })) {
      page.set(key, value);
      if (page.size < pageKeys) continue;
      yield page;
      page = new Map();
    }
    if (page.size > 0) yield page;
  }

  /**
   * Watches the keys that begin with `prefix` from now on, or from a revision; a key that was
   * deleted has no value.
   *
   * @example
   * ```ts
   * for await (const { key, value } of client.json.watch<Job>('job/')) {
   *   console.log(key, value?.state);
   * }
   * ```
   */
  watch<Value extends Base = Base>(
    prefix: Bytes,
    options: ValueWatchOptions = {},
    ...extra: never[]
  ): ValueWatcher<Value> {
    checkArgumentCount('watch(prefix, options)', extra);
    checkOnly('watch', options, watchNames);
    const { onInvalid, exact = false, ...rest } = options;
    const watcher = this.#space.watch(prefix, { ...rest, prefix: !exact });
    return new ValueWatcher(watcher, (kv) => this.#read<Value>(kv), onInvalid);
  }

  /**
   * Reads all keys that begin with `prefix` into a map that is kept up to date until it is closed.
   *
   * @example
   * ```ts
   * const limits = await client.json.follow('limits/', { parse: Limits.parse });
   * ```
   */
  follow<Value>(
    prefix: Bytes,
    options: LiveMapOptions<Value> & Required<Pick<LiveMapOptions<Value>, 'parse'>>,
  ): Promise<LiveMap<Value>>;
  follow<Value extends Base = Base>(prefix: Bytes, options?: LiveMapOptions<Value>): Promise<LiveMap<Value>>;
  async follow(prefix: Bytes, options: LiveMapOptions<unknown> = {}, ...extra: never[]): Promise<LiveMap<unknown>> {
    checkArgumentCount('follow(prefix, options)', extra);
    checkOnly('follow', options, followNames);
    const { parse } = options;
    const codec = this.#codec;
    const read = (kv: KeyValue): unknown => readValue(codec, kv, parse);
    return LiveMap.open(this.#space, { ...options, prefix, read });
  }

  /** Puts a key if the comparison is true. Returns the revision then, and undefined otherwise. */
  #putIf(
    condition: Compare,
    key: Bytes,
    value: Bytes,
    options: PutValueOptions,
    how: Pick<PutOptions, 'ignoreValue'> = {},
  ): Promise<number | undefined> {
    return this.#write(options, async (lease, call) => {
      const put = op.put(key, value, { ...how, ...lease });
      const { succeeded, header } = await this.#space.kv.txn({ compare: [condition], success: [put] }, call);
      return succeeded ? header.revision : undefined;
    });
  }

  /**
   * Calls `write` with the lease that the time to live needs, and ends the lease when nothing was
   * written.
   */
  async #write(options: PutValueOptions, write: Write): Promise<number | undefined> {
    checkOnly('put', options, putNames);
    const { ttl, ...call } = options;
    if (ttl === undefined) return write({}, call);
    checkTtl(ttl);
    let revision: number | undefined;
    await underLeases(this.#space, new Set([ttl]), call, async (leases) => {
      revision = await write({ lease: leases.get(ttl)! }, call);
      // A retry's condition may have failed on its own first attempt, whose key needs the lease.
      return revision !== undefined || call.retry === 'always';
    });
    return revision;
  }

  #read<Value extends Base>(kv: KeyValue): Value {
    return readValue(this.#codec, kv) as Value;
  }
}

/**
 * The condition of a change; undefined when it has none. A condition that got lost on its way, such
 * as a header that is missing, must not become a change without one.
 */
function revisionOf(options: Partial<IfRevision>): number | undefined {
  if (!Object.hasOwn(options, 'ifRevision')) return undefined;
  const { ifRevision } = options;
  if (Number.isSafeInteger(ifRevision) && ifRevision! >= 0) return ifRevision;
  throw new TypeError(`ifRevision must be the revision of an entry, or left out, not ${inspect(ifRevision)}`);
}
