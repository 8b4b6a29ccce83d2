/** Updates or deletes the matches of a query, in batches. See docs/internals/collections.md. */
import { inspect } from 'node:util';
import { type Key, keyFromBytes, keyToBytes } from '@quorate/base';
import { type AtomicTransaction, atomically, type CallOptions, KvError } from '@quorate/client';
import {
  callListener,
  isCompacted,
  isTooLarge,
  type KeySpan,
  keyOf,
  MultiKeyReader,
  pagesOf,
  spanAfter,
  spanHas,
  viewOf,
} from '@quorate/client/internal';
import { decodeRow, indexIn, isLive, isRow, type Row } from './format.ts';
import { type Query, rangeOf, rejectNull } from './query.ts';
import { type Parts, Transaction } from './transaction.ts';
import type { BulkOptions } from './types.ts';

/** Writes a record that matches, and returns whether it did. */
type Visit<Value> = (tx: Transaction<Value>, id: string) => Promise<boolean>;

/** The next ids to visit, in ascending order. */
interface Window {
  readonly ids: Key[];
  readonly isLast: boolean;
  /** Number of keys in the range that was listed. */
  readonly count: number;
}

/** Memory for the ids of a window, which is about 60,000 UUIDs. A listing needs twice as much. */
const windowBytesMax = 4 * 1024 * 1024;
const idOverheadBytes = 32;
const pageKeys = 5_000;
/** A listing starts over if its revision is compacted. The last attempt rejects with `compacted`. */
const attemptsMax = 5;
const batchTargetBytes = 512 * 1024;
const skipped = new Error('the record is skipped');

/** Throws TypeError for an argument that is probably missing, and would make a bulk write select more records. */
export function checkSelection(method: string, where: unknown, range: Readonly<Record<string, unknown>>): void {
  if (!isRow(where)) throw new TypeError(`${method} takes an object of fields and their values, not ${inspect(where)}`);
  rejectNull(where);
  for (const [name, value] of Object.entries(range)) {
    if (value === undefined || value === null || value === '')
      throw new TypeError(
        `${name} must be a value in ${method}, not ${inspect(value)}; omit it to select more records`,
      );
  }
}

/** Returns a visit that updates a record like `update`, unless `change` returns undefined. */
export function updating<Value>(
  change: (record: Value, id: string) => Value | undefined | Promise<Value | undefined>,
): Visit<Value> {
  return async (tx, id) => {
    try {
      await tx.update(id, async (record) => {
        const next = await change(record!, id);
        if (next === undefined) throw skipped;
        return next;
      });
      return true;
    } catch (error) {
      if (error === skipped) return false;
      throw error;
    }
  };
}

/** One call of `updateAll` or `deleteAll`. It visits ids in ascending order, because no write changes that order. */
export class BulkWrite<Value> {
  readonly #parts: Parts<Value>;
  readonly #query: Query;
  readonly #options: BulkOptions;
  readonly #reading: CallOptions;
  /** Grows by one with each batch, and is halved when one has to run again. A part of the reader limits it to 128. */
  #batchRecords = 16;

  constructor(parts: Parts<Value>, query: Query, options: BulkOptions) {
    this.#parts = parts;
    this.#query = query;
    this.#options = options;
    this.#reading = { timeoutMs: options.timeoutMs, signal: options.signal };
  }

  /** Returns the number of records that were written. */
  async run(visit: Visit<Value>): Promise<number> {
    let [visited, written, total] = [0, 0, 0];
    for (let after: Key | undefined; ; ) {
      const { ids, isLast, count } = await this.#window(after);
      total = isLast ? visited + ids.length : Math.max(total || count, visited + ids.length);
      for await (const outcomes of this.#batches(ids, visit)) {
        visited += outcomes.length;
        written += outcomes.filter(Boolean).length;
        callListener(this.#options.onProgress, { visited, written, total });
      }
      if (isLast) return written;
      after = ids.at(-1);
    }
  }

  /** Each further round follows a compaction, or a drop or a replacement of the index. */
  async #window(after: Key | undefined): Promise<Window> {
    const { catalog, declared } = this.#parts;
    const { definition } = this.#query;
    const storedIndex = async () => definition && indexIn((await catalog.read(this.#reading)).schema, definition);
    for (let attempt = 1; ; attempt++) {
      let index = await storedIndex();
      // Waiting also adds the other declared indexes, which a full store would reject.
      if (definition && index?.state !== 'ready') index = await declared.whenReady(definition, this.#reading);
      try {
        const window = await this.#list(rangeOf(catalog.keys, index, this.#query).span, after);
        const current = await storedIndex();
        if (current?.id === index?.id && current?.state === index?.state) return window;
      } catch (error) {
        if (!isCompacted(error) || attempt >= attemptsMax) throw error;
      }
    }
  }

  /** Lists the smallest ids above `after`. At one revision, no record can evade the listing by moving in the index. */
  async #list(whole: KeySpan, after: Key | undefined): Promise<Window> {
    const { db, keys } = this.#parts.catalog;
    const isById = this.#query.definition === undefined;
    const prefix = Buffer.from(keys.records);
    const span = isById && after ? spanAfter(whole, Buffer.concat([prefix, keyToBytes(after)]), false) : whole;
    const ids: Key[] = [];
    let [count, bytes, isLast] = [0, 0, true];
    const trim = (): void => {
      ids.sort();
      for (; bytes > windowBytesMax && ids.length > 1; isLast = false) bytes -= ids.pop()!.length + idOverheadBytes;
    };
    if (span === undefined) return { ids, isLast, count };
    /** The largest id that the window can still have. An id that was trimmed must not leave a gap in it. */
    let last: Key | undefined;
    const paging = { span, revision: 0, pageKeys, boundsBytes: true, keysOnly: isById };
    for await (const page of pagesOf(db, paging, this.#reading)) {
      count ||= page.count;
      for (const { key, value } of page.kvs) {
        const id = keyFromBytes(isById ? key.subarray(prefix.length) : value);
        if ((after !== undefined && id <= after) || (last !== undefined && id > last)) continue;
        ids.push(id);
        bytes += id.length + idOverheadBytes;
      }
      if (bytes <= 2 * windowBytesMax) continue;
      trim();
      last = ids.at(-1);
      if (isById) return { ids, isLast: isLast && !page.more, count };
    }
    trim();
    // A write that bypassed the collection can leave a second entry.
    return { ids: ids.filter((id, i) => id !== ids[i - 1]), isLast, count };
  }

  /** Yields the outcomes of each batch. It first reads the sizes of the records, because a transaction holds all of its own. */
  async *#batches(window: readonly Key[], visit: Visit<Value>): AsyncGenerator<boolean[]> {
    const { db, keys } = this.#parts.catalog;
    const ids = window.map((id) => keyToBytes(id).toString());
    const recordKeys = ids.map((id) => Buffer.from(keys.record(id)));
    let at = 0;
    for await (const part of new MultiKeyReader(db).parts(recordKeys, 0, this.#reading)) {
      while (part.length > 0) {
        let bytes = 0;
        const fitting = part.slice(0, this.#batchRecords).filter((kv, i) => {
          bytes += kv?.value.length ?? 0;
          return i === 0 || bytes <= batchTargetBytes;
        });
        const outcomes = await this.#commit(ids.slice(at, at + fitting.length), visit);
        at += part.splice(0, outcomes.length).length;
        yield outcomes;
      }
    }
  }

  /** Visits at least the first id in one transaction, and returns for each visited one whether it was written. */
  async #commit(ids: string[], visit: Visit<Value>): Promise<boolean[]> {
    const { timeoutMs, signal, retry = 'safe' } = this.#options;
    this.#batchRecords++;
    let runCount = 0;
    const body = (tx: AtomicTransaction): Promise<boolean[]> => {
      // A smaller batch is less likely to conflict again, and more likely to fit.
      if (runCount++ > 0) {
        ids.length = Math.ceil(ids.length / 2);
        this.#batchRecords = ids.length;
      }
      return this.#visitAll(tx, ids, visit);
    };
    for (;;) {
      try {
        return await atomically(this.#parts.catalog.db, body, { timeoutMs, signal, retry, isolation: 'serializable' });
      } catch (error) {
        const hasTooManyOps = error instanceof KvError && error.code === 'tooManyOps';
        if (ids.length === 1 || !(hasTooManyOps || isTooLarge(error))) throw error;
      }
    }
  }

  async #visitAll(tx: AtomicTransaction, ids: readonly string[], visit: Visit<Value>): Promise<boolean[]> {
    const { catalog } = this.#parts;
    const { keys } = catalog;
    const view = viewOf(tx)!;
    const [schema, ...values] = await view.getMany([keys.schema, ...ids.map((id) => keys.record(id))].map(keyOf));
    const matches = ids
      .flatMap((id, i) => (values[i] === undefined ? [] : { id, row: decodeRow(values[i]) }))
      .filter(({ id, row }) => this.#matches(id, row));
    // Writes take turns, so each would otherwise wait for its own read of these entries.
    const unique = catalog.decode(schema).indexes.filter((index) => index.isUnique && isLive(index));
    const owned = matches.flatMap(({ id, row }) => unique.map((index) => keys.place(index, id, row)));
    await view.getMany(owned.flatMap((at) => (at.isExclusive ? at.keys.map(keyOf) : [])));
    const inner = new Transaction(this.#parts, tx);
    const matching = new Set(matches.map(({ id }) => id));
    return Promise.all(ids.map((id) => matching.has(id) && visit(inner, id)));
  }

  /** Depends only on the record, so it also holds if the index has been dropped or replaced since the listing. */
  #matches(id: string, row: Row | undefined): boolean {
    const { keys } = this.#parts.catalog;
    const { definition } = this.#query;
    if (definition === undefined) return true;
    const index = { ...definition, id: '', state: 'ready' } as const;
    const { span } = rangeOf(keys, index, this.#query);
    return keys.place(index, id, row).keys.some((key) => spanHas(span, Buffer.from(key)));
  }
}
