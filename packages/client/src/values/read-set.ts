/**
 * Reads keys and ranges for one attempt of `atomically`, and builds the comparisons that validate
 * them. See docs/internals/atomically.md for the invariants.
 */
import { type Key, keyFromBytes, keyToBytes } from '@quorate/base';
import type { Compare, KeyValue } from '@quorate/proto';
import { zeroKey } from '../common/bytes.ts';
import { type KeySpan, spanAfter, spanHas, spanThrough } from '../kv/key-span.ts';
import { compare } from '../kv/txn.ts';
import type { Pair, RangeQuery as Query } from './atomic.ts';
import type { TransactionReader } from './transaction-reader.ts';

export interface RangeQuery extends Query {
  /** The transaction's writes so far. A delete has no value. */
  readonly writes: ReadonlyMap<Key, { readonly value: Buffer | undefined }>;
}

/** A span in which no key may have been put after `revision`. */
interface GuardedSpan {
  readonly span: KeySpan;
  readonly revision: number;
}

/** The part of a range that a result depends on. */
interface RangeRead extends GuardedSpan {
  /** The keys in the span that the transaction had written, in ascending order. */
  readonly written: readonly Key[];
}

export class ReadSet {
  readonly #reader: TransactionReader;
  /** The version of each key that the callback has seen. An entry never changes. */
  readonly #reads = new Map<Key, KeyValue | undefined>();
  readonly #ranges: RangeRead[] = [];
  /** Reads of single keys, so that concurrent reads of a key share one request. */
  readonly #fetches = new Map<Key, Promise<KeyValue | undefined>>();

  constructor(reader: TransactionReader) {
    this.#reader = reader;
  }

  /** The keys that were read individually. */
  get singleKeys(): Key[] {
    return [...this.#reads.keys()].filter((key) => this.#fetches.has(key));
  }

  get hasRanges(): boolean {
    return this.#ranges.length > 0;
  }

  get isEmpty(): boolean {
    return this.#reads.size === 0 && !this.hasRanges;
  }

  /** Returns the stored version of a key. */
  async get(key: Key): Promise<KeyValue | undefined> {
    if (this.#reads.has(key)) return this.#reads.get(key);
    const fetch = this.#fetches.get(key) ?? this.#reader.get(key);
    this.#fetches.set(key, fetch);
    const kv = await fetch;
    // A concurrent range may have returned another version first.
    if (!this.#reads.has(key)) this.#reads.set(key, kv);
    return this.#reads.get(key);
  }

  /** Starts reading the keys in batches. The caller must then call {@link get} for each. */
  fetchTogether(keys: readonly Key[]): void {
    const unread = [...new Set(keys)].filter((key) => !this.#reads.has(key) && !this.#fetches.has(key));
    const fetch = this.#reader.getMany(unread);
    for (const [i, key] of unread.entries())
      this.#fetches.set(
        key,
        fetch.then((kvs) => kvs[i]),
      );
  }

  /** Returns the pairs of a range as the transaction sees them, in order. */
  range(query: RangeQuery): Promise<Pair[]> {
    const { span, reverse, limit } = query;
    const deletedCount = [...this.#overlay(query).values()].filter((pair) => pair === undefined).length;
    return this.#reader.range({ span, reverse, pageKeys: limit + deletedCount }, ({ kvs, revision, hasMore }) => {
      if (hasMore && kvs.length < limit) return undefined;
      // A concurrent read can hide a stored key, so the overlay is rebuilt, and the page may not be enough.
      const merged = new Map([...kvs.map((kv) => [keyFromBytes(kv.key), kv] as const), ...this.#overlay(query)]);
      const visibleCount = kvs.filter(({ key }) => merged.get(keyFromBytes(key)) !== undefined).length;
      return !hasMore || visibleCount >= limit ? this.#recordRange(query, merged, revision) : undefined;
    });
  }

  /**
   * Returns comparisons that hold if all results are still current, and none of `guardedKeys` was
   * put since the first read.
   */
  comparisons(guardedKeys: readonly Key[]): Compare[] {
    if (this.isEmpty) return [];
    const reads = [...this.#reads].map(([key, kv]) => compare.modRevision(keyToBytes(key), '=', kv?.modRevision ?? 0));
    const unread = guardedKeys.filter((key) => !this.#reads.has(key));
    const guards = unread.map((key) => compare.modRevision(keyToBytes(key), '<', this.#reader.revision + 1));
    const spans = this.#ranges.flatMap(({ span, revision, written }) => {
      const ignored = written.filter((key) => !this.#reads.has(key) && !unread.includes(key));
      return splitAround(span, ignored).map((part) => ({ span: part, revision }));
    });
    return [...reads, ...guards, ...withoutCovered(spans).map(compareSpan)];
  }

  /** Returns the earlier reads and writes in a range, which take precedence over its stored pairs. */
  #overlay({ span, writes }: RangeQuery): Map<Key, Pair | undefined> {
    const pairs = new Map<Key, Pair | undefined>(this.#reads);
    for (const [key, { value }] of writes) pairs.set(key, value && { key: keyToBytes(key), value });
    return new Map([...pairs].filter(([key]) => spanHas(span, keyToBytes(key))));
  }

  /** Returns the result of a query, and records what it depends on. */
  #recordRange(query: RangeQuery, merged: ReadonlyMap<Key, Pair | undefined>, revision: number): Pair[] {
    const { reverse, limit, writes } = query;
    const pairs = [...merged.values()]
      .filter((pair) => pair !== undefined)
      .sort((a, b) => (reverse ? b.key.compare(a.key) : a.key.compare(b.key)))
      .slice(0, limit);
    for (const pair of pairs) if ('modRevision' in pair) this.#reads.set(keyFromBytes(pair.key), pair);
    const span = pairs.length === limit ? spanThrough(query.span, pairs.at(-1)!.key, reverse) : query.span;
    const written = [...writes.keys()].filter((key) => spanHas(span, keyToBytes(key))).sort();
    this.#ranges.push({ span, revision, written });
    return pairs;
  }
}

/** Returns the parts of a span between the given keys, which are in ascending order. */
function splitAround(span: KeySpan, keys: readonly Key[]): KeySpan[] {
  const parts: (KeySpan | undefined)[] = [span];
  for (const key of keys) {
    const rest = parts.pop()!;
    parts.push(spanAfter(rest, keyToBytes(key), true), spanAfter(rest, keyToBytes(key), false));
  }
  return parts.filter((part) => part !== undefined);
}

/** Drops redundant spans, so that rereading a range does not use up the transaction's limit. */
function withoutCovered(spans: readonly GuardedSpan[]): GuardedSpan[] {
  let kept: GuardedSpan[] = [];
  for (const next of spans) {
    if (!kept.some((one) => covers(one, next))) kept = [...kept.filter((one) => !covers(next, one)), next];
  }
  return kept;
}

function covers({ span: outer, revision }: GuardedSpan, inner: GuardedSpan): boolean {
  const { key, rangeEnd } = inner.span;
  if (revision > inner.revision || key.compare(outer.key) < 0) return false;
  return outer.rangeEnd.equals(zeroKey) || (!rangeEnd.equals(zeroKey) && rangeEnd.compare(outer.rangeEnd) <= 0);
}

function compareSpan({ span, revision }: GuardedSpan): Compare {
  return { ...compare.modRevision(span.key, '<', revision + 1), rangeEnd: span.rangeEnd };
}
