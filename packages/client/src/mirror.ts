/** Copies a range of keys elsewhere and keeps the copy current, as clientv3/mirror has it. */
import type { KeyValue, RangeResponse } from '@quorate/proto';
import type { ResponseWithHeader } from './api.ts';
import { type Bytes, endOfPrefix, toBuffer, zeroKey } from './bytes.ts';
import type { CallOptions } from './call.ts';
import { checkNames, type OptionTable } from './check-options.ts';
import type { Space } from './space.ts';
import type { Watcher, WatchOptions } from './watch.ts';

/** Keys and revision to mirror, and the size of requests. */
export interface MirrorOptions {
  /** Only keys that begin so; default all. */
  readonly prefix?: Bytes;
  /** Mirror the state of this revision and what came after; 0, the default: of now. */
  readonly revision?: number;
  /** Keys per request, 1,000 by default. */
  readonly pageKeys?: number;
}

const mirrorNames: OptionTable<MirrorOptions> = { prefix: true, revision: 'number', pageKeys: 'number' };

/**
 * Copies a range of keys and keeps the copy current: read {@link base} to its end, then
 * {@link updates}. Together they have every state of the keys from one revision on. When either
 * fails with `compacted`, start a new copy.
 */
export class Mirror {
  readonly #space: Space;
  readonly #prefix: Buffer;
  readonly #pageKeys: number;
  #revision: number;

  constructor(space: Space, options: MirrorOptions = {}) {
    checkNames('Mirror', options, mirrorNames);
    const { prefix = '', revision = 0, pageKeys = 1_000 } = options;
    this.#space = space;
    this.#prefix = toBuffer(prefix);
    this.#revision = revision;
    this.#pageKeys = pageKeys;
  }

  /** The revision of the base; 0 before the first page, if none was given. */
  get revision(): number {
    return this.#revision;
  }

  /** All keys at one revision in pages, in the order of keys. */
  async *base(call: CallOptions = {}): AsyncGenerator<readonly KeyValue[], void, undefined> {
    const range = { prefix: this.#prefix, revision: this.#revision, pageKeys: this.#pageKeys };
    for await (const { kvs, header } of pagesOf(this.#space, range, call)) {
      if (this.#revision === 0) this.#revision = header.revision;
      if (kvs.length > 0) yield kvs;
    }
  }

  /**
   * Everything after the base's revision. Throws when the base was not begun and no revision was
   * given.
   */
  updates(options: Omit<WatchOptions, 'prefix' | 'end' | 'fromKey' | 'startRevision'> = {}): Watcher {
    if (this.#revision === 0) throw new Error('the base has to be read before the updates');
    return this.#space.watch(this.#prefix, { ...options, prefix: true, startRevision: this.#revision + 1 });
  }
}

const noKey = Buffer.alloc(0);

/** Which keys to read, and how many at a time. */
export interface PageOptions extends Required<Pick<MirrorOptions, 'revision' | 'pageKeys'>> {
  readonly prefix: Buffer;
  /** Only keys before this one. */
  readonly end?: Buffer | undefined;
  /** Only keys behind this one; empty, the default: all. */
  readonly after?: Buffer;
  /** Highest number of keys in all pages; 0 means all. */
  readonly limit?: number;
}

/**
 * Keys in pages, in their order and at one revision: that of the first answer, if none is given.
 */
export async function* pagesOf(
  space: Space,
  { prefix, end, revision, pageKeys, after = noKey, limit = 0 }: PageOptions,
  call: CallOptions,
): AsyncGenerator<ResponseWithHeader<RangeResponse>, void, undefined> {
  let from = after.length > 0 && Buffer.compare(after, prefix) >= 0 ? successorOf(after) : undefined;
  for (let [at, left] = [revision, limit > 0 ? limit : Number.POSITIVE_INFINITY]; ; ) {
    const options = { limit: Math.min(pageKeys, left), revision: at };
    const range = from === undefined && end === undefined ? { prefix: true } : { end: end ?? endOfPrefix(prefix) };
    const page = await space.kv.get(from ?? prefix, { ...options, ...range }, call);
    yield page;
    const last = page.kvs.at(-1);
    left -= page.kvs.length;
    if (!page.more || last === undefined || left <= 0) return;
    if (at === 0) at = page.header.revision;
    from = successorOf(last.key);
  }
}

/** The smallest key behind this one. */
function successorOf(key: Buffer): Buffer {
  return Buffer.concat([key, zeroKey]);
}
