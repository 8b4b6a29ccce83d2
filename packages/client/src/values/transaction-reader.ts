/** Sends the reads of a transaction, and chooses their revision. See docs/internals/atomically.md. */
import { type Key, keyToBytes } from '@quorate/base';
import type { KeyValue, TxnResponse } from '@quorate/proto';
import type { CallOptions } from '../calls/call-options.ts';
import { defaultPageKeys, PageCursor, type PageOptions } from '../space/pages.ts';
import { isCompacted } from '../space/range-follower.ts';
import type { HeldRevision } from '../space/revision-hold.ts';
import type { Space } from '../space/space.ts';
import { MultiKeyReader, readKeys } from './get-many.ts';

/** Keys read at a single revision. */
export interface Snapshot {
  /** The revision of the reads, or 0 before the first one. */
  readonly revision: number;
  readonly pairs: ReadonlyMap<Key, KeyValue | undefined>;
}

export interface TransactionReaderOptions {
  /** Whether all reads use the revision of the first one. */
  readonly readsOneRevision: boolean;
  /** Keys fetched earlier, which count as the first read. */
  readonly known: Snapshot;
  readonly call: CallOptions;
  /** Called after each successful read or page. */
  readonly onRead?: (read: HeldRevision) => void;
}

/** The part of a range that has been read so far. */
export interface RangeProgress {
  readonly kvs: KeyValue[];
  readonly revision: number;
  readonly hasMore: boolean;
}

export const emptySnapshot: Snapshot = { revision: 0, pairs: new Map() };

/** Reads the keys in one request. */
export async function fetchSnapshot(space: Space, keys: readonly Key[], call: CallOptions): Promise<Snapshot> {
  if (keys.length === 0) return emptySnapshot;
  const { header, kvs } = await readKeys(
    space,
    keys.map((key) => keyToBytes(key)),
    0,
    call,
  );
  return { revision: header.revision, pairs: new Map(keys.map((key, i) => [key, kvs[i]])) };
}

export function snapshotOf(keys: readonly Key[], { header, responses }: TxnResponse): Snapshot {
  if (keys.length === 0) return emptySnapshot;
  const pairs = keys.map((key, i) => [key, responses[i]?.responseRange?.kvs[0]] as const);
  return { revision: header?.revision ?? 0, pairs: new Map(pairs) };
}

export class TransactionReader {
  readonly #space: Space;
  readonly #options: TransactionReaderOptions;
  #manyKeys: MultiKeyReader | undefined;
  #revision: number;
  /** The read that is determining the revision of the others. It never rejects. */
  #first: Promise<void> | undefined;
  #wasCompacted = false;

  constructor(space: Space, options: TransactionReaderOptions) {
    this.#space = space;
    this.#options = options;
    this.#revision = options.known.revision;
  }

  /** The revision of the first read, or 0 until it has completed. */
  get revision(): number {
    return this.#revision;
  }

  /** True if a read failed because its revision was compacted. */
  get wasCompacted(): boolean {
    return this.#wasCompacted;
  }

  async get(key: Key): Promise<KeyValue | undefined> {
    const { known, call } = this.#options;
    if (known.pairs.has(key)) return known.pairs.get(key);
    return this.#atRevision(async (revision) => {
      const bytes = keyToBytes(key);
      const { kvs, header } = await this.#space.kv.get(bytes, revision === 0 ? {} : { revision }, call);
      this.#record(bytes, header.revision);
      return kvs[0];
    });
  }

  async getMany(keys: readonly Key[]): Promise<(KeyValue | undefined)[]> {
    const { known, call } = this.#options;
    const unknown = keys.filter((key) => !known.pairs.has(key)).map((key) => keyToBytes(key));
    if (unknown.length === 0) return keys.map((key) => known.pairs.get(key));
    const fetched = await this.#atRevision(async (revision) => {
      this.#manyKeys ??= new MultiKeyReader(this.#space);
      const read = await this.#manyKeys.readAt(unknown, revision, call);
      this.#record(unknown[0]!, read.revision);
      return read.values;
    });
    let next = 0;
    return keys.map((key) => (known.pairs.has(key) ? known.pairs.get(key) : fetched[next++]));
  }

  /** Reads pages until `finish` returns a result, which it must do after the last one. */
  range<T>(paging: Omit<PageOptions, 'revision'>, finish: (progress: RangeProgress) => T | undefined): Promise<T> {
    return this.#atRevision(async (requested) => {
      const pageKeys = Math.min(paging.pageKeys, defaultPageKeys);
      const cursor = new PageCursor(this.#space, { ...paging, pageKeys, revision: requested }, this.#options.call);
      const kvs: KeyValue[] = [];
      for (let revision = requested; ; ) {
        const page = await cursor.next();
        revision ||= page.header.revision;
        this.#record(paging.span.key, revision);
        kvs.push(...page.kvs);
        const result = finish({ kvs, revision, hasMore: cursor.hasMore });
        if (result !== undefined) return result;
      }
    });
  }

  /** Calls `read` with the revision that it must use, or 0 for the current one. */
  async #atRevision<T>(read: (revision: number) => Promise<T>): Promise<T> {
    const { readsOneRevision } = this.#options;
    // If the first read fails, the next one takes its place.
    while (this.#revision === 0 && this.#first !== undefined) await this.#first;
    const reading = read(readsOneRevision ? this.#revision : 0);
    if (readsOneRevision && this.#revision === 0) {
      const clear = (): void => {
        this.#first = undefined;
      };
      this.#first = reading.then(clear, clear);
    }
    try {
      return await reading;
    } catch (error) {
      this.#wasCompacted ||= isCompacted(error);
      throw error;
    }
  }

  #record(key: Buffer, revision: number): void {
    this.#revision ||= revision;
    this.#options.onRead?.({ key, revision: this.#revision });
  }
}
