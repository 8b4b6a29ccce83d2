/**
 * Lists keys as a tree by grouping them at the next separator after a prefix. Each folder is
 * skipped by seeking past it, so a million keys in ten folders take ten requests.
 */
import type { KeyValue, RangeResponse } from '../api/messages.ts';
import { type ByteString, fromBase64, prefixEnd, toBase64, toText } from '../text/bytes.ts';

/** Sends a range request. The dashboard passes the gateway, and tests pass a fake store. */
export type RangeReader = (request: Readonly<Record<string, unknown>>) => Promise<RangeResponse>;

export interface Child {
  /** The full key, or the common prefix of the folder's keys. */
  readonly path: ByteString;
  readonly isFolder: boolean;
}

export interface Children {
  /** The prefix that was listed. */
  readonly prefix: ByteString;
  readonly list: readonly Child[];
  /** Start key of the next page; undefined on the last page. */
  readonly next: ByteString | undefined;
}

export interface Page<Item> {
  readonly items: readonly Item[];
  /** Start key of the next page; undefined on the last page. */
  readonly next: ByteString | undefined;
}

/** The keys in `[start, end)`. An `end` of one zero byte means no upper bound. */
export interface Bounds {
  readonly start: ByteString;
  readonly end: ByteString;
}

export interface ListOptions {
  readonly prefix: ByteString;
  /** Lists only a part of the prefix, such as the part that the user may read. */
  readonly bounds?: Bounds | undefined;
  /** An empty separator lists the keys without folders. */
  readonly separator: ByteString;
  /** The revision to read at. Default, or 0: the latest. */
  readonly revision?: number;
  /** The `next` key of the previous page. */
  readonly from?: ByteString | undefined;
}

const pageSize = 100;

export async function childrenOf(options: ListOptions, listedMax: number, readRange: RangeReader): Promise<Children> {
  const { prefix, separator, revision = 0, from } = options;
  const list: Child[] = [];
  const { start, end } = boundsOf(prefix, options.bounds);
  let next: ByteString | undefined = from ?? start;
  while (next !== undefined && list.length < listedMax) {
    const { kvs = [], more = false }: RangeResponse = await readRange({
      key: toBase64(next),
      range_end: toBase64(end),
      revision,
      limit: pageSize,
      keys_only: true,
      serializable: true,
    });
    for (const kv of kvs) {
      const child = childOf(kv, prefix, separator);
      if (list.at(-1)?.path !== child.path) list.push(child);
    }
    const last = list.at(-1);
    if (!more || last === undefined) return { prefix, list, next: undefined };
    next = last.isFolder ? keyAfter(last.path, end) : `${last.path}\0`;
  }
  return { prefix, list, next };
}

/**
 * Works like {@link childrenOf}, but descends into the root folder when every key starts with the
 * separator.
 */
export async function firstChildrenOf(
  options: ListOptions,
  listedMax: number,
  readRange: RangeReader,
): Promise<Children> {
  const found = await childrenOf(options, listedMax, readRange);
  const { separator } = options;
  const isRoot = found.list.length === 1 && found.list[0]!.isFolder && found.list[0]!.path === separator;
  return isRoot ? childrenOf({ ...options, prefix: separator }, listedMax, readRange) : found;
}

/** Lists the folders directly under a prefix by their names, as the recipes store their instances. */
export async function namesUnder(
  { prefix, from }: Pick<ListOptions, 'prefix' | 'from'>,
  limit: number,
  readRange: RangeReader,
): Promise<Page<string>> {
  const { list, next } = await childrenOf({ prefix, separator: '/', from }, limit, readRange);
  const nameOf = ({ path, isFolder }: Child): string | [] => (isFolder && toText(path.slice(prefix.length, -1))) || [];
  return { items: list.slice(0, limit).flatMap(nameOf), next: list[limit]?.path ?? next };
}

/** Returns the range of the keys that have `prefix` and are within `bounds`. */
export function boundsOf(prefix: ByteString, bounds: Bounds = { start: '', end: '\0' }): Bounds {
  const end = prefixEnd(prefix);
  return {
    start: bounds.start > prefix ? bounds.start : prefix || '\0',
    end: endsBefore(bounds.end, end) ? bounds.end : end,
  };
}

function childOf({ key }: KeyValue, prefix: ByteString, separator: ByteString): Child {
  const path = fromBase64(key);
  const at = separator === '' ? -1 : path.indexOf(separator, prefix.length);
  if (at === -1) return { path, isFolder: false };
  return { path: path.slice(0, at + separator.length), isFolder: true };
}

/** Returns the first possible key after a folder, or undefined if it is not below `end`. */
function keyAfter(folder: ByteString, end: ByteString): ByteString | undefined {
  const next = prefixEnd(folder);
  return endsBefore(next, end) ? next : undefined;
}

function endsBefore(a: ByteString, b: ByteString): boolean {
  return a !== '\0' && (b === '\0' || a < b);
}
