/**
 * Keeps a full copy of a range of keys current. After a reload, it reports only the differences.
 */
import { type Key, keyFromBytes, keyToBytes } from '@quorate/base';
import { EventEventType, type KeyValue, type ResponseHeader } from '@quorate/proto';
import type { WatchEvent } from '../calls/api.ts';
import type { CallOptions } from '../calls/call-options.ts';
import { spanOf } from '../kv/key-span.ts';
import { defaultPageKeys, pagesOf } from './pages.ts';
import { RangeFollower, type RangeFollowerOptions } from './range-follower.ts';
import type { Space } from './space.ts';

/** Receives the initial keys, then each change once. */
export interface KeyCopy {
  put(kv: KeyValue): void;
  /** `key` is the text of `bytes`, which several binary keys can share. */
  delete(key: string, revision: number, bytes: Buffer): void;
  /** Called whenever the copy is consistent at one revision: after a load and after each update. */
  complete(): void;
  /** Called after each load. Keys that came and went since the previous state are not reported. */
  loaded?(): void;
}

export class LiveRange extends RangeFollower {
  readonly #space: Space;
  readonly #copy: KeyCopy;
  readonly #options: RangeFollowerOptions;
  /** The mod revision of each key, by its bytes. */
  readonly #revisions = new Map<Key, number>();

  constructor(space: Space, copy: KeyCopy, options: RangeFollowerOptions) {
    super(space, { load: (call) => this.#readPages(call), apply: (events) => this.#apply(events) }, options);
    this.#space = space;
    this.#copy = copy;
    this.#options = options;
  }

  async #readPages(call: CallOptions): Promise<ResponseHeader> {
    const { prefix, end } = this.#options;
    const span = end === undefined ? spanOf(prefix) : { key: prefix, rangeEnd: end };
    const gone = new Set(this.#revisions.keys());
    let first: ResponseHeader | undefined;
    const paging = { span, revision: 0, pageKeys: defaultPageKeys };
    for await (const { kvs, header } of pagesOf(this.#space, paging, call)) {
      if (first === undefined && this.detectReplacedStore(header))
        for (const key of this.#revisions.keys()) this.#revisions.set(key, 0);
      first ??= header;
      for (const kv of kvs) {
        gone.delete(keyFromBytes(kv.key));
        this.#put(kv);
      }
    }
    for (const key of gone) this.#delete(key, first!.revision);
    this.#copy.complete();
    this.#copy.loaded?.();
    return first!;
  }

  #apply(events: readonly WatchEvent[]): void {
    for (const { type, kv } of events) {
      if (type === EventEventType.DELETE) this.#delete(keyFromBytes(kv.key), kv.modRevision);
      else this.#put(kv);
    }
    this.#copy.complete();
  }

  #put(kv: KeyValue): void {
    const key = keyFromBytes(kv.key);
    if (this.#revisions.get(key) === kv.modRevision) return;
    this.#revisions.set(key, kv.modRevision);
    this.#copy.put(kv);
  }

  #delete(key: Key, revision: number): void {
    if (!this.#revisions.delete(key)) return;
    const bytes = keyToBytes(key);
    this.#copy.delete(bytes.toString(), revision, bytes);
  }
}
