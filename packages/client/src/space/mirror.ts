/** Replicates a range of keys to another destination, like clientv3/mirror. */
import type { KeyValue } from '@quorate/proto';
import { type CallOptions, parseCallOptions } from '../calls/call-options.ts';
import { type Bytes, copyToBuffer } from '../common/bytes.ts';
import { type OptionTable, parseOptions } from '../common/check-options.ts';
import { eagerGenerator } from '../common/eager-generator.ts';
import { spanOf } from '../kv/key-span.ts';
import type { Watcher, WatchOptions } from '../watches/watch.ts';
import { pagesOf } from './pages.ts';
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
    this.#prefix = copyToBuffer(prefix);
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
    const range = { span: spanOf(this.#prefix), revision: this.#revision, pageKeys: this.#pageKeys };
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
