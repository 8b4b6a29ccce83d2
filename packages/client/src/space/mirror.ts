/** Replicates a range of keys to another destination, like clientv3/mirror. */
import type { KeyValue, RangeResponse } from '@quorate/proto';
import type { ResponseWithHeader } from '../calls/api.ts';
import { type CallOptions, parseCallOptions } from '../calls/call-options.ts';
import { type Bytes, copyBytes, endOfPrefix, toBuffer, zeroKey } from '../common/bytes.ts';
import { type OptionTable, parseOptions } from '../common/check-options.ts';
import { eagerGenerator } from '../common/eager-generator.ts';
import { isTooLarge } from '../common/error-kinds.ts';
import type { Watcher, WatchOptions } from '../watches/watch.ts';
import { holdRevision } from './revision-hold.ts';
import type { Space } from './space.ts';

/** Options of {@link Mirror}. */
export interface MirrorOptions {
  /** Mirrors only the keys with this prefix. Default: all keys. */
  readonly prefix?: Bytes;
  /** Revision of the initial copy. Default: 0, the current revision. */
  readonly revision?: number;
  /** Number of keys per request. Default: 1,000. */
  readonly pageKeys?: number;
}

const mirrorNames: OptionTable<MirrorOptions> = { prefix: true, revision: 'number', pageKeys: 'number' };

/**
 * Copies a range of keys and follows its changes. Read {@link base} to the end, then
 * {@link updates}; together they cover every state from one revision on. If either fails with
 * `compacted`, start a new mirror.
 */
export class Mirror {
  readonly #space: Space;
  readonly #prefix: Buffer;
  readonly #pageKeys: number;
  #revision: number;

  constructor(space: Space, options: MirrorOptions = {}) {
    const { prefix = '', revision = 0, pageKeys = 1_000 } = parseOptions('Mirror', options, mirrorNames);
    this.#space = space;
    this.#prefix = toBuffer(copyBytes(prefix));
    this.#revision = revision;
    this.#pageKeys = pageKeys;
  }

  /** The revision of the initial copy. If none was given, it is 0 until the first page is read. */
  get revision(): number {
    return this.#revision;
  }

  /** Yields all keys at one revision, in pages and in key order. */
  base(call: CallOptions = {}): AsyncGenerator<readonly KeyValue[], void, undefined> {
    return eagerGenerator(() => this.#base(parseCallOptions(call)));
  }

  async *#base(call: CallOptions): AsyncGenerator<readonly KeyValue[], void, undefined> {
    const range = { prefix: this.#prefix, revision: this.#revision, pageKeys: this.#pageKeys };
    for await (const { kvs, header } of pagesOf(this.#space, range, call)) {
      if (this.#revision === 0) this.#revision = header.revision;
      if (kvs.length > 0) yield kvs;
    }
  }

  /**
   * Watches all changes after the base revision. Throws if no revision was given and {@link base}
   * has not been started.
   */
  updates(options: Omit<WatchOptions, 'prefix' | 'end' | 'fromKey' | 'startRevision'> = {}): Watcher {
    if (this.#revision === 0) throw new Error('base() must be read before updates()');
    return this.#space.watch(this.#prefix, { ...options, prefix: true, startRevision: this.#revision + 1 });
  }
}

const noKey = Buffer.alloc(0);

/** The range and page size of a paginated read. */
export interface PageOptions extends Required<Pick<MirrorOptions, 'revision' | 'pageKeys'>> {
  readonly prefix: Buffer;
  /** Exclusive upper bound of the keys. */
  readonly end?: Buffer | undefined;
  /** Exclusive lower bound of the keys. Default: empty, for no bound. */
  readonly after?: Buffer;
  /** Maximum total number of keys, or 0 for no limit. */
  readonly limit?: number;
}

/**
 * Reads a range in pages, in key order and at one revision, which defaults to that of the first
 * page. Pages become smaller if one exceeds the member's memory limit.
 */
export async function* pagesOf(
  space: Space,
  { prefix, end, revision, pageKeys, after = noKey, limit = 0 }: PageOptions,
  call: CallOptions,
): AsyncGenerator<ResponseWithHeader<RangeResponse>, void, undefined> {
  let from = after.length > 0 && Buffer.compare(after, prefix) >= 0 ? successorOf(after) : undefined;
  let keysMax = pageKeys;
  for (let [at, left] = [revision, limit > 0 ? limit : Number.POSITIVE_INFINITY]; ; ) {
    const options = { limit: Math.min(keysMax, left), revision: at };
    const range = from === undefined && end === undefined ? { prefix: true } : { end: end ?? endOfPrefix(prefix) };
    let page: ResponseWithHeader<RangeResponse>;
    try {
      page = await space.kv.get(from ?? prefix, { ...options, ...range }, call);
    } catch (error) {
      keysMax = Math.ceil(options.limit / 4);
      if (isTooLarge(error) && keysMax < options.limit) continue;
      throw error;
    }
    const last = page.kvs.at(-1);
    left -= page.kvs.length;
    if (!page.more || last === undefined || left <= 0) return yield page;
    if (at === 0) at = page.header.revision;
    const hold = holdRevision(space, { key: last.key, revision: at, isHeld: options.revision > 0 }, call);
    try {
      yield page;
    } finally {
      hold.cancel();
    }
    from = successorOf(last.key);
  }
}

/** Returns the smallest key greater than `key`. */
function successorOf(key: Buffer): Buffer {
  return Buffer.concat([key, zeroKey]);
}
