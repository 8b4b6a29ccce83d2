/**
 * Builds get, put and delete requests from options such as `prefix` and `limit`. `Kv`, transactions
 * and kvctl share these functions, so the options mean the same everywhere.
 */
import {
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
} from '@quorate/proto';
import { type CallOptions, callNames } from '../calls/call-options.ts';
import { type Bytes, copyByteFields, endOfPrefix, toBuffer, zeroKey } from '../common/bytes.ts';
import { idOf, noOptions, type OptionTable, parseOptions, toInt64 } from '../common/check-options.ts';
import { type LocalRead, type ReadHints, toReadKey } from '../transport/local-store.ts';
import { singleKeySpan } from './key-span.ts';

/** Extends a key to a range. Set at most one of these options. */
export interface KeyRange {
  /** Selects all keys with the given key as their prefix. An empty key selects all keys. */
  readonly prefix?: boolean;
  /** Selects all keys greater than or equal to the given key. */
  readonly fromKey?: boolean;
  /** Selects the keys from the given key up to, but not including, this one. */
  readonly end?: Bytes;
}

/** The field by which results are sorted. */
export type SortTarget = keyof typeof RangeRequestSortTarget;
/** The direction in which results are sorted. */
export type SortOrder = keyof typeof RangeRequestSortOrder;

/** Options for reading keys. */
export interface GetOptions extends KeyRange {
  /** Maximum number of keys to return, or 0 for no limit. */
  readonly limit?: number;
  /** Revision to read at, or 0 for the current one. */
  readonly revision?: number;
  /** Field to sort by. Default: `KEY`. */
  readonly sortBy?: SortTarget;
  readonly order?: SortOrder;
  /** Reads the member's local state, which works without a quorum but may be stale. */
  readonly serializable?: boolean;
  /** Returns the keys without their values. */
  readonly keysOnly?: boolean;
  /** Returns only the number of keys. */
  readonly countOnly?: boolean;
  /** Returns only keys last modified at or after this revision. */
  readonly minModRevision?: number;
  /** Returns only keys last modified at or before this revision. */
  readonly maxModRevision?: number;
  /** Returns only keys created at or after this revision. */
  readonly minCreateRevision?: number;
  /** Returns only keys created at or before this revision. */
  readonly maxCreateRevision?: number;
}

/** Options for writing a key. */
export interface PutOptions {
  /**
   * Attaches the key to this lease, so that it is deleted when the lease ends. A put without
   * `lease` detaches the key from its lease, unless `ignoreLease` is set.
   */
  readonly lease?: bigint;
  /** Returns the previous key-value pair. */
  readonly prevKv?: boolean;
  /** Keeps the value of an existing key. The given value must be empty. */
  readonly ignoreValue?: boolean;
  /** Keeps the lease of an existing key. */
  readonly ignoreLease?: boolean;
}

/** Options for deleting keys. */
export interface DeleteOptions extends KeyRange {
  /** Returns the deleted key-value pairs. */
  readonly prevKv?: boolean;
}

/** Builds a range request. */
export function rangeRequest(key: Bytes, options: GetOptions = noOptions): RangeRequest {
  return parsedRangeRequest(key, copyByteFields(parseOptions('get', options, getNames)));
}

/** Builds a put request. */
export function putRequest(key: Bytes, value: Bytes, options: PutOptions = noOptions): PutRequest {
  return parsedPutRequest(key, value, parseOptions('put', options, putNames));
}

/** Builds a delete request. */
export function deleteRequest(key: Bytes, options: DeleteOptions = noOptions): DeleteRangeRequest {
  return parsedDeleteRequest(key, copyByteFields(parseOptions('delete', options, deleteNames)));
}

/** Parses the options of `kv.get`, which may include those of its call. */
export function parseGetOptions(options: GetOptions = noOptions): GetOptions {
  return copyByteFields(parseOptions<GetOptions & CallOptions>('get', options, getCallNames));
}

/** Parses the options of `kv.put`, which may include those of its call. */
export function parsePutOptions(options: PutOptions = noOptions): PutOptions {
  return parseOptions<PutOptions & CallOptions>('put', options, putCallNames);
}

/** Parses the options of `kv.delete`, which may include those of its call. */
export function parseDeleteOptions(options: DeleteOptions = noOptions): DeleteOptions {
  return copyByteFields(parseOptions<DeleteOptions & CallOptions>('delete', options, deleteCallNames));
}

/** Describes a get for a local store. Returns undefined if it sorts, filters or is serializable. */
export function localReadOf(given: Bytes, options: GetOptions, hints: ReadHints | undefined): LocalRead | undefined {
  const form = hints?.form === 'text' ? 'text' : 'record';
  if (options === noOptions) return { kind: 'key', form, key: toReadKey(given) };
  for (const name in options) if (!localNames.has(name)) return undefined;
  const { order = 'NONE', keysOnly = false, countOnly = false } = options;
  if (!Object.hasOwn(RangeRequestSortOrder, order)) return undefined;
  const { key, rangeEnd } = keyRange(given, options as Required<KeyRange>);
  const revision = toInt64(options.revision);
  const limit = options.limit === Number.POSITIVE_INFINITY ? 0 : toInt64(options.limit);
  if (!Number.isInteger(revision) || !Number.isInteger(limit)) return undefined;
  const end = rangeEnd?.length ? rangeEnd : singleKeySpan(key).rangeEnd;
  const isSelfContained = hints?.isSelfContained === true;
  return {
    kind: 'range',
    form,
    key,
    end,
    revision,
    limit,
    descending: order === 'DESCEND',
    keysOnly,
    countOnly,
    isSelfContained,
  };
}

/** Like {@link rangeRequest}, for parsed options. */
export function parsedRangeRequest(key: Bytes, options: GetOptions): RangeRequest {
  if (options === noOptions) return RangeRequest.create({ key: toBuffer(key) });
  const { prefix, fromKey, end, sortBy = 'KEY', order = 'NONE', limit = 0, ...fields } = options;
  for (const name in fields) {
    const revision = name as 'revision';
    if (getNames[revision] === 'number') fields[revision] = toInt64(fields[revision]);
  }
  return RangeRequest.create({
    ...fields,
    limit: limit === Number.POSITIVE_INFINITY ? 0 : toInt64(limit),
    ...keyRange(key, { prefix, fromKey, end }),
    sortTarget: numberOf('sortBy', sortBy, RangeRequestSortTarget),
    // Keys are in ascending order anyway. An explicit sort would make the server collect all of
    // them before applying the limit.
    sortOrder: numberOf('order', sortBy === 'KEY' && order === 'ASCEND' ? 'NONE' : order, RangeRequestSortOrder),
  });
}

/** Like {@link putRequest}, for parsed options. */
export function parsedPutRequest(key: Bytes, value: Bytes, options: PutOptions): PutRequest {
  const request = PutRequest.create(options);
  if (typeof request.lease !== 'bigint') request.lease = idOf('lease', request.lease);
  request.key = toBuffer(key);
  request.value = toBuffer(value, 'value');
  return request;
}

/** Like {@link deleteRequest}, for parsed options. */
export function parsedDeleteRequest(key: Bytes, options: DeleteOptions): DeleteRangeRequest {
  if (options === noOptions) return DeleteRangeRequest.create({ key: toBuffer(key) });
  return DeleteRangeRequest.create({ ...keyRange(key, options), prevKv: options.prevKv === true });
}

export const rangeNames: OptionTable<KeyRange> = { prefix: 'flag', fromKey: 'flag', end: true };
const deleteNames: OptionTable<DeleteOptions> = { ...rangeNames, prevKv: 'flag' };
const putNames: OptionTable<PutOptions> = {
  lease: true,
  prevKv: 'flag',
  ignoreValue: 'flag',
  ignoreLease: 'flag',
};
const getNames: OptionTable<GetOptions> = {
  ...rangeNames,
  limit: 'number',
  revision: 'number',
  sortBy: true,
  order: true,
  serializable: 'flag',
  keysOnly: 'flag',
  countOnly: 'flag',
  minModRevision: 'number',
  maxModRevision: 'number',
  minCreateRevision: 'number',
  maxCreateRevision: 'number',
};
const getCallNames = { ...getNames, ...callNames };
const localNames = new Set([
  ...Object.keys({ ...rangeNames, ...callNames }),
  'limit',
  'revision',
  'order',
  'keysOnly',
  'countOnly',
]);
const putCallNames = { ...putNames, ...callNames };
const deleteCallNames = { ...deleteNames, ...callNames };

/** Returns the numeric value of an enum name. Throws TypeError for an unknown name. */
export function numberOf<Word extends string>(
  option: string,
  word: Word,
  table: Readonly<Record<Word, number>>,
): number {
  const number: number | undefined = table[word];
  if (typeof number === 'number') return number;
  throw new TypeError(`${option} must be one of ${Object.keys(table).join(', ')}, not ${JSON.stringify(word)}`);
}

/** Returns the `key` and `range_end` fields of a request. */
export function keyRange(
  key: Bytes,
  { prefix, fromKey, end }: { [Name in keyof KeyRange]: KeyRange[Name] | undefined },
): { key: Buffer; rangeEnd?: Buffer } {
  if (Number(prefix === true) + Number(fromKey === true) + Number(end !== undefined) > 1)
    throw new TypeError('prefix, fromKey and end are mutually exclusive');
  const start = toBuffer(key);
  if (prefix === true || fromKey === true) {
    if (start.length === 0) return { key: zeroKey, rangeEnd: zeroKey };
    return { key: start, rangeEnd: fromKey === true ? zeroKey : endOfPrefix(start) };
  }
  return end === undefined ? { key: start } : { key: start, rangeEnd: toBuffer(end) };
}
