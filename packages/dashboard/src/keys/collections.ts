/** Reads collections. The keys and queries come from the recipe. Every read has a limit or is only a count. */
import {
  type Checkpoint,
  CollectionKeys,
  collectionsPrefix,
  decodeRow,
  type Index,
  pathOf,
  schemaOf,
  selectEntries,
} from '@quorate/recipes/browser';
import { rangeReader } from '../api/gateway.ts';
import { type KeyValue, numberOf } from '../api/messages.ts';
import { type ByteString, fromBase64, fromText, prefixRange, toArray, toBase64, toLossyText } from '../text/bytes.ts';
import { type Bounds, boundsOf, namesUnder, type Page } from './children.ts';
import { readRanges } from './queues.ts';

/** The keys of one collection, under the prefix of the namespace in which it was created. */
export class CollectionLocation {
  readonly namespace: ByteString;
  readonly keys: CollectionKeys;

  constructor(namespace: ByteString, name: string) {
    this.namespace = namespace;
    this.keys = new CollectionKeys(name);
  }

  /** Converts a key of the collection to the key in the cluster. */
  absolute(key: string): ByteString {
    return this.namespace + fromText(key);
  }
}

export interface CollectionSummary {
  readonly collection: CollectionLocation;
  readonly records: number;
  /** Without the dropped ones. An index has a checkpoint once its build has started. */
  readonly indexes: readonly (Index & { readonly checkpoint: Partial<Checkpoint> | undefined })[];
  /** Why the schema cannot be read. */
  readonly problem?: string;
}

export interface Search {
  /** The id of an index. Without one, the search is for the record ids that start with the first value. */
  readonly index: string | undefined;
  /** The values of the index's first fields. */
  readonly values: readonly unknown[];
  /** The bound that the last value is, if it need not be equal. */
  readonly bound: 'startsWith' | 'start' | 'end' | undefined;
}

export interface FoundRecords extends Page<{ readonly id: ByteString; readonly value: ByteString }> {
  /** The number of matches on all pages. */
  readonly total: number;
}

const collectionPageSize = 50;
/** A record can be larger than a megabyte. */
const recordPageSize = 20;

/** Reads one page of the collections in a namespace, sorted by key. */
export async function readCollections(
  namespace: ByteString,
  from: ByteString | undefined,
  signal: AbortSignal,
): Promise<Page<CollectionSummary>> {
  const prefix = namespace + collectionsPrefix;
  const { items: names, next } = await namesUnder({ prefix, from }, collectionPageSize, rangeReader(signal));
  const items: CollectionSummary[] = [];
  for (const name of names) items.push(await readCollection(new CollectionLocation(namespace, name), signal));
  return { items, next };
}

export async function readCollection(collection: CollectionLocation, signal: AbortSignal): Promise<CollectionSummary> {
  const { keys } = collection;
  const get = (key: string): object => ({ key: toBase64(collection.absolute(key)) });
  const count = { ...prefixRange(collection.absolute(keys.records)), count_only: true };
  const [schema, counted] = await readRanges([get(keys.schema), count], signal);
  const summary = { collection, records: numberOf(counted?.count) };
  let indexes: readonly Index[];
  try {
    indexes = indexesOf(collection, schema?.kvs?.[0]).filter(({ state }) => state !== 'dropped');
  } catch (error) {
    return { ...summary, indexes: [], problem: (error as TypeError).message };
  }
  const described = indexes.map(async (index) => {
    const [read] = index.state === 'building' ? await readRanges([get(keys.checkpoint(index))], signal) : [];
    return { ...index, checkpoint: decodeRow(toArray(fromBase64(read?.kvs?.[0]?.value))) };
  });
  return { ...summary, indexes: await Promise.all(described) };
}

/** Reads one page of records in the order of the index. The schema, entries and records are of one revision. */
export async function findRecords(
  collection: CollectionLocation,
  { from, ...search }: Search & { readonly from: ByteString | undefined },
  signal: AbortSignal,
): Promise<FoundRecords> {
  const { keys } = collection;
  const schemaRequest = { key: toBase64(collection.absolute(keys.schema)), serializable: true };
  const { header, kvs: [schema] = [] } = await rangeReader(signal)(schemaRequest);
  const { revision } = header;
  const index = search.index ? indexesOf(collection, schema).find(({ id }) => id === search.index) : undefined;
  if (search.index && index?.state !== 'ready') throw new Error('this index is not ready, or it has been dropped');
  const { start, end } = rangeOf(collection, index, search);
  const range = { key: toBase64(start), range_end: toBase64(end), revision };
  const pageRange = { ...range, key: toBase64(from ?? start), limit: recordPageSize, keys_only: index === undefined };
  const [all, page] = await readRanges([{ ...range, count_only: true }, pageRange], signal);
  const entries = page?.kvs ?? [];
  const prefix = collection.absolute(keys.records);
  const ids = entries.map(({ key, value }) => (index ? fromBase64(value) : fromBase64(key).slice(prefix.length)));
  const gets = ids.map((id) => ({ key: toBase64(prefix + id), revision }));
  const records = gets.length === 0 ? [] : await readRanges(gets, signal);
  const items = ids.flatMap((id, i) => {
    const record = records[i]?.kvs?.[0];
    const value = fromBase64(record?.value);
    // A write that bypassed the collection can leave an entry that its record no longer has.
    const placed = index && keys.place(index, toLossyText(id), decodeRow(toArray(value))).keys;
    const isStale = placed?.every((key) => collection.absolute(key) !== fromBase64(entries[i]!.key));
    return isStale ? [] : [{ id, value }];
  });
  return { items, total: numberOf(all?.count), next: page?.more ? `${fromBase64(entries.at(-1)!.key)}\0` : undefined };
}

/** A collection that has never had an index has no schema. */
function indexesOf(collection: CollectionLocation, schema: KeyValue | undefined): readonly Index[] {
  return schema ? schemaOf(collection.absolute(collection.keys.prefix), toArray(fromBase64(schema.value))).indexes : [];
}

function rangeOf(collection: CollectionLocation, index: Index | undefined, { values, bound }: Search): Bounds {
  const { keys } = collection;
  if (index === undefined) return boundsOf(collection.absolute(keys.record(String(values[0] ?? ''))));
  const equal = bound === undefined ? values : values.slice(0, -1);
  const where = Object.fromEntries(index.fields.slice(0, equal.length).map((field, i) => [pathOf(field), equal[i]]));
  const { prefix, start, end } = selectEntries(index, where, bound === undefined ? {} : { [bound]: values.at(-1) });
  const keyOf = (relative = ''): ByteString => collection.absolute(keys.entries(index) + relative);
  return boundsOf(keyOf(prefix), start === undefined ? undefined : { start: keyOf(start), end: keyOf(end) });
}
