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
import { callNames, parseOperation } from '../calls/call-options.ts';
import { type Bytes, copyByteFields, endOfPrefix, toBuffer, zeroKey } from '../common/bytes.ts';
import { idOf, noOptions, type OptionTable, parseOptions, rejectCondition, toInt64 } from '../common/check-options.ts';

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
export function rangeRequest(key: Bytes, options?: GetOptions): RangeRequest {
  return parsedRangeRequest(key, parseGetOptions(options));
}

/** Builds a put request. */
export function putRequest(key: Bytes, value: Bytes, options?: PutOptions): PutRequest {
  return parsedPutRequest(key, value, parsePutOptions(options));
}

/** Builds a delete request. */
export function deleteRequest(key: Bytes, options?: DeleteOptions): DeleteRangeRequest {
  return parsedDeleteRequest(key, parseDeleteOptions(options));
}

export function parseGetOptions(options: GetOptions | undefined): GetOptions {
  return copyByteFields(parseOperation('get', options, getNames, operationNames));
}

/** Parses the options of a put. The caller handles those in `passedOn`. */
export function parsePutOptions<Options extends PutOptions>(
  options: Options = noOptions as Options,
  passedOn: Readonly<Record<string, unknown>> = callNames,
): Options {
  // A write must never lose its condition, so this option gets more than a warning.
  rejectCondition('put', options);
  return parseOptions('put', options, putNames, operationNames, passedOn);
}

export function parseDeleteOptions(options: DeleteOptions = noOptions): DeleteOptions {
  rejectCondition('delete', options);
  return copyByteFields(parseOperation('delete', options, deleteNames, operationNames));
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
const deleteNames: OptionTable<DeleteOptions> = { ...rangeNames, prevKv: true };
const putNames: OptionTable<PutOptions> = {
  lease: true,
  prevKv: true,
  ignoreValue: true,
  ignoreLease: true,
};
const getNames: OptionTable<GetOptions> = {
  ...rangeNames,
  limit: 'number',
  revision: 'number',
  sortBy: true,
  order: true,
  serializable: true,
  keysOnly: true,
  countOnly: true,
  minModRevision: 'number',
  maxModRevision: 'number',
  minCreateRevision: 'number',
  maxCreateRevision: 'number',
};
/**
 * Options that change the meaning of an operation. Operations that do not support one reject it
 * instead of ignoring it.
 */
export const operationNames: OptionTable<GetOptions & PutOptions & { readonly ttl: number }> = {
  ...getNames,
  ...putNames,
  ttl: true,
};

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
  const start = toBuffer(key);
  if (prefix === true || fromKey === true) {
    if (start.length === 0) return { key: zeroKey, rangeEnd: zeroKey };
    return { key: start, rangeEnd: fromKey === true ? zeroKey : endOfPrefix(start) };
  }
  return end === undefined ? { key: start } : { key: start, rangeEnd: toBuffer(end) };
}
