/** A read-only Map that mirrors the keys under a prefix. */
import { inspect, types } from 'node:util';
import { type KeyValue, KvError, Status } from '@quorate/proto';
import { type Bytes, exactText, toBuffer } from '../common/bytes.ts';
import { errorText } from '../common/errors.ts';
import { callListener, warn } from '../common/listener.ts';
import type { Limits } from '../common/time-limits.ts';
import { type KeyCopy, LiveRange } from '../space/live-range.ts';
import type { Space } from '../space/space.ts';
import { InvalidValues } from './invalid-values.ts';
import { listedKey } from './listed-keys.ts';
import { InvalidValueError } from './value-codec.ts';

/** A change to a {@link LiveMap}. `value` is undefined if the key was deleted. */
export interface MapChange<Value> {
  readonly key: string;
  readonly value: Value | undefined;
  readonly previous: Value | undefined;
}

/** Options of {@link Values.follow}. */
export interface LiveMapOptions<Value> {
  /** Matches only this exact key instead of treating it as a prefix. */
  readonly exact?: boolean;
  /**
   * Validates or transforms each decoded value. If it throws, the value is invalid. If it returns a
   * promise, the map holds that promise, and a rejection is also reported to `onInvalid`.
   * {@link Values.follow} also accepts a Standard Schema here.
   */
  parse?(value: unknown): Value;
  /**
   * Timeout of the initial load in milliseconds. Default: the same as for other calls. With
   * `Infinity`, the application can start before the cluster does.
   */
  readonly timeoutMs?: number;
  /**
   * Called after each change, but not for the initial keys.
   *
   * An error that it throws is an uncaught exception, and the map continues.
   */
  readonly onChange?: (change: MapChange<Value>) => void;
  /**
   * Called with the error for an invalid value. The map keeps the key's last valid value. It is also
   * called for a key that is not valid UTF-8, which the map omits. Default: emits a process warning.
   */
  readonly onInvalid?: (error: unknown) => void;
  /**
   * Called with the error when the map cannot be updated, and with undefined on recovery. Default:
   * emits a process warning for a rejection, such as a failed login, and silently waits out
   * outages.
   */
  readonly onProblem?: (problem: unknown) => void;
  /** Closes the map when aborted. */
  readonly signal?: AbortSignal;
}

interface Source<Value> {
  readonly prefix: Bytes;
  readonly read: (kv: KeyValue) => Value;
}

/** Timeout of each read, long enough for a page of large values. */
const readTimeoutMs = 30_000;
const progressIntervalMs = 30_000;

/** The iterator type of a Map method. TypeScript before 5.6 has no `MapIterator`. */
type Iteration<Value, Method extends 'keys' | 'values' | 'entries'> = ReturnType<ReadonlyMap<string, Value>[Method]>;

/**
 * A read-only `Map` of the keys under a prefix, kept up to date by a watch. During an outage, it keeps
 * its contents.
 *
 * @example
 * ```ts
 * const flags = await client.json.follow<boolean>('flags/');
 * if (flags.get('flags/dark-mode')) …
 * flags.close();
 * ```
 */
export class LiveMap<Value> implements ReadonlyMap<string, Value> {
  readonly #options: LiveMapOptions<Value> & Source<Value>;
  readonly #values: Map<string, Value> = new Map();
  readonly #done = new AbortController();
  readonly #range: LiveRange;
  readonly #invalid: InvalidValues;
  /** True once the initial load has completed. */
  #isOpen = false;
  /** The last reported problem, or undefined if there is none. */
  #problem: string | undefined;
  #onReload: (() => void) | undefined;

  private constructor(space: Space, options: LiveMapOptions<Value> & Source<Value>) {
    this.#options = options;
    this.#invalid = new InvalidValues(options.onInvalid);
    const prefix = toBuffer(options.prefix);
    this.#range = new LiveRange(space, this.#copy, {
      prefix,
      end: options.exact === true ? Buffer.concat([prefix, Buffer.alloc(1)]) : undefined,
      signal: this.done,
      onProblem: (problem) => this.#report(problem),
      readTimeoutMs,
      progressIntervalMs,
    });
    // Show the entries in console.log.
    Object.defineProperty(this, inspect.custom, { value: () => this.#values });
  }

  /** @internal Use {@link Values.follow}. Resolves when the initial load has completed. */
  static async open<Value>(space: Space, options: LiveMapOptions<Value> & Source<Value>): Promise<LiveMap<Value>> {
    const { signal, timeoutMs } = options;
    signal?.throwIfAborted();
    const map = new LiveMap(space, options);
    const close = (): void => map.#done.abort(signal?.reason);
    signal?.addEventListener('abort', close, { once: true });
    map.done.addEventListener('abort', () => signal?.removeEventListener('abort', close), { once: true });
    try {
      await map.#range.load({ signal: map.done, ...(timeoutMs === undefined ? {} : { timeoutMs }) });
    } catch (error) {
      map.close();
      throw error;
    }
    map.#isOpen = true;
    void map.#range.follow().then(close);
    return map;
  }

  /** Aborted when the map stops updating because it or the client was closed. */
  get done(): AbortSignal {
    return this.#done.signal;
  }

  /** The number of keys. */
  get size(): number {
    return this.#values.size;
  }

  /** Returns the value of a key, or undefined if it does not exist. */
  get(key: string): Value | undefined {
    return this.#values.get(key);
  }

  /** Returns true if the key exists. */
  has(key: string): boolean {
    return this.#values.has(key);
  }

  /** Iterates over the keys, in no particular order. */
  keys(): Iteration<Value, 'keys'> {
    return this.#values.keys();
  }

  /** Iterates over the values, in no particular order. */
  values(): Iteration<Value, 'values'> {
    return this.#values.values();
  }

  /** Iterates over the key-value pairs, in no particular order. */
  entries(): Iteration<Value, 'entries'> {
    return this.#values.entries();
  }

  /** Iterates over the key-value pairs, like {@link entries}. */
  [Symbol.iterator](): Iteration<Value, 'entries'> {
    return this.#values.entries();
  }

  /** Calls `callback` for each entry. */
  forEach(callback: (value: Value, key: string, map: ReadonlyMap<string, Value>) => void): void {
    for (const [key, value] of this.#values) callback(value, key, this);
  }

  /**
   * Resolves when the map reflects every write that any client completed before the call. It costs
   * a small read and a response on the map's watch, regardless of the map's size, so it waits while
   * that watch reconnects. On an old etcd, such as 3.4.23, and through etcd's gRPC proxy, the server
   * may also have to scan the range.
   *
   * @example
   * ```js
   * await settings.sync();
   * const limit = settings.get('limits/uploads');
   * ```
   */
  sync(options: Limits = {}): Promise<void> {
    return this.#range.sync(options);
  }

  /** @internal Sets the listener for reloads, in which `onChange` misses keys that came and went. */
  onReload(listener: () => void): void {
    this.#onReload = listener;
  }

  /** Stops updating the map. Its contents remain readable. */
  close(): void {
    this.#done.abort();
  }

  /** Closes the map at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  get #copy(): KeyCopy {
    return {
      put: (kv) => this.#put(kv),
      delete: (key, _revision, bytes) => this.#delete(key, bytes),
      complete: () => {},
      loaded: () => this.#onReload?.(),
    };
  }

  #put(kv: KeyValue): void {
    let key: string;
    let value: Value;
    try {
      key = this.#options.exact === true ? kv.key.toString() : listedKey(kv);
      value = this.#options.read(kv);
    } catch (error) {
      this.#invalid.report(error);
      return;
    }
    // Other thenables cannot cause an unhandled rejection, and `then` would start a lazy one.
    if (types.isPromise(value)) this.#reportRejection(value, key, kv.modRevision);
    const previous = this.#values.get(key);
    this.#values.set(key, value);
    this.#notify({ key, value, previous });
  }

  #reportRejection(value: Promise<unknown>, key: string, revision: number): void {
    value.catch((cause: unknown) => {
      if (!this.done.aborted) this.#invalid.report(new InvalidValueError(key, cause, revision));
    });
  }

  #delete(key: string, bytes: Buffer): void {
    // The text of an omitted key may be that of a valid one.
    if (this.#options.exact !== true && exactText(bytes) === undefined) return;
    const previous = this.#values.get(key);
    if (this.#values.delete(key)) this.#notify({ key, value: undefined, previous });
  }

  #notify(change: MapChange<Value>): void {
    if (this.#isOpen) callListener(this.#options.onChange, change);
  }

  #report(problem: unknown): void {
    const text = problem === undefined ? undefined : errorText(problem);
    // Retries produce the same error repeatedly.
    if (text === this.#problem) return;
    this.#problem = text;
    const { onProblem, prefix } = this.#options;
    if (onProblem !== undefined) callListener(onProblem, problem);
    else if (problem instanceof KvError && problem.status !== Status.UNAVAILABLE)
      warn(`cannot follow the keys with the prefix ${inspect(String(prefix))}: ${text}`);
  }
}
