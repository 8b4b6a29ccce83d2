/** A copy of the keys under a prefix that follows the store, read as a Map. */
import { inspect } from 'node:util';
import { type KeyValue, KvError, Status } from '@quorate/proto';
import { type Bytes, toBuffer } from './bytes.ts';
import { errorText } from './errors.ts';
import { InvalidValues } from './invalid-values.ts';
import { callListener, warn } from './listener.ts';
import { type KeyCopy, LiveRange } from './live-range.ts';
import type { Space } from './space.ts';
import type { Limits } from './time-limits.ts';

/** A change of a {@link LiveMap}. Without a value, the key was deleted. */
export interface MapChange<Value> {
  readonly key: string;
  readonly value: Value | undefined;
  readonly previous: Value | undefined;
}

/** How to follow keys. */
export interface LiveMapOptions<Value> {
  /** Only the key with exactly this name, not those that begin with it. */
  readonly exact?: boolean;
  /**
   * Makes what the map holds from what is stored, such as `schema.parse`. When it throws, the value
   * is invalid.
   */
  parse?(value: unknown): Value;
  /**
   * Limits the wait for the first values, in milliseconds; default: as other calls. With
   * `Infinity`, a program can start before the store does.
   */
  readonly timeoutMs?: number;
  /** Called after each change, not for the initial keys. */
  readonly onChange?: (change: MapChange<Value>) => void;
  /**
   * Called with the error of an invalid value; the map keeps the last valid one. Default: a process
   * warning.
   */
  readonly onInvalid?: (error: unknown) => void;
  /**
   * Called when the map cannot be kept current, and with undefined when it is again. Default: a
   * process warning for a refusal, such as that of a login; outages are waited for.
   */
  readonly onProblem?: (problem: unknown) => void;
  /** Aborting closes the map. */
  readonly signal?: AbortSignal;
}

interface Source<Value> {
  readonly prefix: Bytes;
  readonly read: (kv: KeyValue) => Value;
}

/** For a page of large values. */
const answerMaxMs = 30_000;
const silenceMaxMs = 30_000;

/** What a method of a Map returns: MapIterator, which TypeScript before 5.6 does not know. */
type Iteration<Value, Method extends 'keys' | 'values' | 'entries'> = ReturnType<ReadonlyMap<string, Value>[Method]>;

/**
 * The keys that begin with a prefix and their values, kept up to date: read it as any `Map`.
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
  /** It holds all that there was when it was opened. */
  #isOpen = false;
  /** Reported last; undefined when all is well. */
  #problem: string | undefined;

  private constructor(space: Space, options: LiveMapOptions<Value> & Source<Value>) {
    this.#options = options;
    this.#invalid = new InvalidValues(options.onInvalid);
    const prefix = toBuffer(options.prefix);
    this.#range = new LiveRange(space, this.#copy, {
      prefix,
      end: options.exact === true ? Buffer.concat([prefix, Buffer.alloc(1)]) : undefined,
      signal: this.done,
      onProblem: (problem) => this.#report(problem),
      answerMaxMs,
      silenceMaxMs,
    });
    // For console.log.
    Object.defineProperty(this, inspect.custom, { value: () => this.#values });
  }

  /** @internal Use {@link Values.follow}. Resolves when the map holds all that there is. */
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

  /** Aborted when the map is no longer kept current: it or the client was closed. */
  get done(): AbortSignal {
    return this.#done.signal;
  }

  /** How many keys there are. */
  get size(): number {
    return this.#values.size;
  }

  /** The value of a key; undefined when there is none. */
  get(key: string): Value | undefined {
    return this.#values.get(key);
  }

  /** Whether there is such a key. */
  has(key: string): boolean {
    return this.#values.has(key);
  }

  /** The keys, in no order. */
  keys(): Iteration<Value, 'keys'> {
    return this.#values.keys();
  }

  /** The values, in no order. */
  values(): Iteration<Value, 'values'> {
    return this.#values.values();
  }

  /** The keys with their values, in no order. */
  entries(): Iteration<Value, 'entries'> {
    return this.#values.entries();
  }

  /** As {@link entries}. */
  [Symbol.iterator](): Iteration<Value, 'entries'> {
    return this.#values.entries();
  }

  /** Calls a function with each value. */
  forEach(callback: (value: Value, key: string, map: ReadonlyMap<string, Value>) => void): void {
    for (const [key, value] of this.#values) callback(value, key, this);
  }

  /**
   * Resolves when the map holds everything that was written before the call, by whomever. It costs
   * one small request, whatever the size of the map.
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

  /** Stops following; what the map holds stays readable. */
  close(): void {
    this.#done.abort();
  }

  get #copy(): KeyCopy {
    return {
      put: (kv) => this.#put(kv),
      delete: (key) => this.#delete(key),
      complete: () => {},
    };
  }

  #put(kv: KeyValue): void {
    const key = kv.key.toString();
    let value: Value;
    try {
      value = this.#options.read(kv);
    } catch (error) {
      this.#invalid.report(error);
      return;
    }
    const previous = this.#values.get(key);
    this.#values.set(key, value);
    this.#tell({ key, value, previous });
  }

  #delete(key: string): void {
    const previous = this.#values.get(key);
    if (this.#values.delete(key)) this.#tell({ key, value: undefined, previous });
  }

  #tell(change: MapChange<Value>): void {
    if (this.#isOpen) callListener(this.#options.onChange, change);
  }

  #report(problem: unknown): void {
    const text = problem === undefined ? undefined : errorText(problem);
    // It is tried again and again.
    if (text === this.#problem) return;
    this.#problem = text;
    const { onProblem, prefix } = this.#options;
    if (onProblem !== undefined) callListener(onProblem, problem);
    else if (problem instanceof KvError && problem.status !== Status.UNAVAILABLE)
      warn(`the keys that begin with ${inspect(String(prefix))} cannot be followed now: ${text}`);
  }
}
