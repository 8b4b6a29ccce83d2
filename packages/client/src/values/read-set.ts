/**
 * Reads keys and ranges for one attempt of `atomically`, and builds the comparisons that validate
 * them. See docs/internals/atomically.md for the invariants.
 */
import { type Key, keyFromBytes, keyToBytes } from '@quorate/base';
import type { Compare, KeyValue } from '@quorate/proto';
import type { ConflictCause } from '../calls/guarded-transaction.ts';
import { zeroKey } from '../common/bytes.ts';
import { type KeySpan, spanAfter, spanHas, spanThrough } from '../kv/key-span.ts';
import { compare } from '../kv/txn.ts';
import type { Pair, RangeQuery as Query } from './atomic.ts';
import { SortedKeys } from './sorted-keys.ts';
import type { Snapshot, TransactionReader } from './transaction-reader.ts';

export interface RangeQuery extends Query {
  /** The transaction's earlier writes that can affect the result. A delete has no value. */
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
  /** The keys of `#reads` that exist. */
  readonly #existing = new SortedKeys();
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
    this.#record(key, kv);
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
    const { span, reverse, limit, writes } = query;
    const deletedCount = [...writes.values()].filter(({ value }) => value === undefined).length;
    return this.#reader.range({ span, reverse, pageKeys: limit + deletedCount }, ({ kvs, revision, hasMore }) => {
      if (hasMore && kvs.length < limit) return undefined;
      const stored = kvs.map((kv) => [keyFromBytes(kv.key), kv] as const);
      // A concurrent read can hide a stored key, so the page may not be enough.
      if (hasMore && stored.filter(([key]) => !this.#isHidden(key, writes)).length < limit) return undefined;
      const unseen = stored.filter(([key]) => !writes.has(key) && !this.#reads.has(key)).map(([, kv]) => kv);
      return this.#recordRange(query, [...unseen, ...this.#overlay(query)], revision);
    });
  }

  /**
   * Returns the keys whose version differs in `current` or in the `previous` attempt. A failed commit
   * does not return ranges, so only the next attempt reveals what changed in them.
   */
  changes(current: Snapshot, previous: ReadSet | undefined): ConflictCause {
    const modified = new Set<Key>();
    for (const versions of previous === undefined ? [current.pairs] : [current.pairs, previous.#reads]) {
      for (const [key, kv] of versions)
        if (this.#reads.has(key) && this.#reads.get(key)?.modRevision !== kv?.modRevision) modified.add(key);
    }
    const moved = previous === undefined ? [] : [...this.#listedWithout(previous), ...previous.#listedWithout(this)];
    return { modified: [...modified], moved };
  }

  /**
   * Returns comparisons that hold if all results are still current, and none of `guardedKeys` was
   * put since the first read.
   */
  comparisons(guardedKeys: readonly Key[]): Compare[] {
    if (this.isEmpty) return [];
    const reads = [...this.#reads].map(([key, kv]) => compare.modRevision(keyToBytes(key), '=', kv?.modRevision ?? 0));
    const unread = new Set(guardedKeys.filter((key) => !this.#reads.has(key)));
    const guards = [...unread].map((key) => compare.modRevision(keyToBytes(key), '<', this.#reader.revision + 1));
    const spans = this.#ranges.flatMap(({ span, revision, written }) => {
      const ignored = written.filter((key) => !this.#reads.has(key) && !unread.has(key));
      return splitAround(span, ignored).map((part) => ({ span: part, revision }));
    });
    return [...reads, ...guards, ...withoutCovered(spans).map(compareSpan)];
  }

  #record(key: Key, kv: KeyValue | undefined): void {
    if (this.#reads.has(key)) return;
    this.#reads.set(key, kv);
    if (kv !== undefined) this.#existing.add(key);
  }

  /** Returns the keys that were read in a range, and that `other` did not read. */
  #listedWithout(other: ReadSet): Key[] {
    return [...this.#reads.keys()].filter((key) => !this.#fetches.has(key) && !other.#reads.has(key));
  }

  /** Returns whether the transaction has deleted a key, or has seen that it does not exist. */
  #isHidden(key: Key, writes: RangeQuery['writes']): boolean {
    const write = writes.get(key);
    return write === undefined ? this.#reads.has(key) && this.#reads.get(key) === undefined : write.value === undefined;
  }

  /** Returns the earlier reads and writes that can be in a result. They take precedence over the stored pairs. */
  #overlay({ span, reverse, limit, writes }: RangeQuery): Pair[] {
    const pairs: Pair[] = [];
    for (const key of this.#existing.within(span, reverse))
      if (!writes.has(key) && pairs.push(this.#reads.get(key)!) === limit) break;
    for (const [key, { value }] of writes) if (value !== undefined) pairs.push({ key: keyToBytes(key), value });
    return pairs;
  }

  /** Returns the result of a query, and records what it depends on. */
  #recordRange(query: RangeQuery, candidates: Pair[], revision: number): Pair[] {
    const { reverse, limit, writes } = query;
    const pairs = candidates.sort((a, b) => (reverse ? b.key.compare(a.key) : a.key.compare(b.key))).slice(0, limit);
    for (const pair of pairs) if ('modRevision' in pair) this.#record(keyFromBytes(pair.key), pair);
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
  // In this order, a span comes after all that cover it.
  const sorted = spans.toSorted(
    (a, b) => a.span.key.compare(b.span.key) || compareEnds(b.span, a.span) || a.revision - b.revision,
  );
  const kept: GuardedSpan[] = [];
  // The spans that may still cover a later one. If all have the same revision, there is only one.
  let open: GuardedSpan[] = [];
  for (const next of sorted) {
    if (open.some((one) => coversEnd(one, next))) continue;
    kept.push(next);
    open = [...open.filter((one) => spanHas(one.span, next.span.key) && !coversEnd(next, one)), next];
  }
  return kept;
}

/**
 * Returns whether `outer` ends no earlier than `inner`, and was read at the same or an older revision.
 * If it also starts no later, its comparison fails whenever that of `inner` would.
 */
function coversEnd(outer: GuardedSpan, inner: GuardedSpan): boolean {
  return outer.revision <= inner.revision && compareEnds(outer.span, inner.span) >= 0;
}

function compareEnds({ rangeEnd: a }: KeySpan, { rangeEnd: b }: KeySpan): number {
  return Number(a.equals(zeroKey)) - Number(b.equals(zeroKey)) || a.compare(b);
}

function compareSpan({ span, revision }: GuardedSpan): Compare {
  return { ...compare.modRevision(span.key, '<', revision + 1), rangeEnd: span.rangeEnd };
}
