/**
 * Keeps a full copy of a range of keys current. After a reload, it reports only the differences.
 */
import { type Key, keyFromBytes, keyToBytes } from '@quorate/base';
import { EventEventType, type KeyValue, type ResponseHeader } from '@quorate/proto';
import type { WatchEvent } from '../calls/api.ts';
import type { CallOptions } from '../calls/call-options.ts';
import { fingerprintOf } from '../kv/fingerprint.ts';
import { spanOf } from '../kv/key-span.ts';
import { defaultPageKeys, pagesOf } from './pages.ts';
import { RangeFollower, type RangeFollowerOptions } from './range-follower.ts';
import type { Space } from './space.ts';

/** Receives the initial keys, then each change once. */
export interface KeyCopy {
  put(kv: KeyValue): void;
  /** `key` is the text of `bytes`, which several binary keys can share. */
  delete(key: string, revision: number, bytes: Buffer): void;
  /** Called whenever the copy is consistent at `revision`: after a load and after each update. */
  complete(revision: number): void;
  /** Called after each load. Keys that came and went since the previous state are not reported. */
  loaded?(): void;
}

export class LiveRange extends RangeFollower {
  readonly #space: Space;
  readonly #copy: KeyCopy;
  readonly #options: RangeFollowerOptions;
  /** The version of each key that the copy has, by the key's bytes. */
  readonly #fingerprints = new Map<Key, string>();

  constructor(space: Space, copy: KeyCopy, options: RangeFollowerOptions) {
    super(space, { load: (call) => this.#readPages(call), apply: (events) => this.#apply(events) }, options);
    this.#space = space;
    this.#copy = copy;
    this.#options = options;
  }

  async #readPages(call: CallOptions): Promise<ResponseHeader> {
    const { prefix, end } = this.#options;
    const span = end === undefined ? spanOf(prefix) : { key: prefix, rangeEnd: end };
    const gone = new Set(this.#fingerprints.keys());
    let first: ResponseHeader | undefined;
    const paging = { span, revision: 0, pageKeys: defaultPageKeys };
    for await (const { kvs, header } of pagesOf(this.#space, paging, call)) {
      first ??= header;
      for (const kv of kvs) {
        gone.delete(keyFromBytes(kv.key));
        this.#put(kv);
      }
    }
    for (const key of gone) this.#delete(key, first!.revision);
    this.#copy.complete(first!.revision);
    this.#copy.loaded?.();
    return first!;
  }

  #apply(events: readonly WatchEvent[]): void {
    for (const { type, kv } of events) {
      if (type === EventEventType.DELETE) this.#delete(keyFromBytes(kv.key), kv.modRevision);
      else this.#put(kv);
    }
    this.#copy.complete(events.at(-1)!.kv.modRevision);
  }

  #put(kv: KeyValue): void {
    const key = keyFromBytes(kv.key);
    const fingerprint = fingerprintOf(kv);
    if (this.#fingerprints.get(key) === fingerprint) return;
    this.#fingerprints.set(key, fingerprint);
    this.#copy.put(kv);
  }

  #delete(key: Key, revision: number): void {
    if (!this.#fingerprints.delete(key)) return;
    const bytes = keyToBytes(key);
    this.#copy.delete(bytes.toString(), revision, bytes);
  }
}
