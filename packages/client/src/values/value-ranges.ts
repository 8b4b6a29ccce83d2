/** Lists, counts and deletes the keys of a prefix. See docs/internals/typed-ranges.md. */
import { inspect } from 'node:util';
import type { KeyValue, RangeResponse } from '@quorate/proto';
import { type CallOptions, callNames, resolveCallOptions } from '../calls/call-options.ts';
import { type Bytes, endOfPrefix, toBuffer } from '../common/bytes.ts';
import { noOptions, type OptionTable, parseStrictOptions } from '../common/check-options.ts';
import { callListener } from '../common/listener.ts';
import { boundNames, type KeyBounds, parseLimit, spanOf } from '../kv/key-span.ts';
import type { MirrorOptions } from '../space/mirror.ts';
import { PageCursor, type PageOptions, pagesOf } from '../space/pages.ts';
import type { Space } from '../space/space.ts';
import { readValue, type ValueCodec } from './value-codec.ts';

/** Options of {@link Values.scan}, {@link Values.map} and {@link Values.keys}. */
export interface ScanOptions extends CallOptions, KeyBounds, Pick<MirrorOptions, 'pageKeys'> {
  /** Revision to read at. Default: 0, the current revision. */
  readonly revision?: number;
  /** Returns the keys in descending order. etcd sorts the whole range for each such page. */
  readonly reverse?: boolean | undefined;
  /**
   * Returns only keys after this one, such as the last key of the previous page. With `reverse`,
   * those are the smaller keys.
   */
  readonly after?: Bytes | undefined;
  /** Maximum number of keys. Default: 0, for no limit. */
  readonly limit?: number;
  /**
   * Called with the error for a value that cannot be decoded, which is then skipped. Default: the
   * scan fails with that error.
   */
  readonly onInvalid?: ((error: unknown) => void) | undefined;
}

/** Options of {@link Values.pages}. */
export interface PagesOptions extends Omit<ScanOptions, 'pageKeys'> {
  /** Number of keys per page. Default: 1,000. */
  readonly limit?: number;
}

/** Options of {@link Values.count}. */
export interface CountOptions extends CallOptions, KeyBounds {}

/** Options of {@link Values.deletePrefix}. A bound that is present must be a full key, not undefined. */
export interface DeletePrefixOptions extends CallOptions {
  /** Inclusive lower bound. Default: the start of the prefix. */
  readonly start?: Bytes;
  /** Exclusive upper bound. Default: the end of the prefix. */
  readonly end?: Bytes;
}

/** The parsed arguments of a listing. */
export interface Listing extends PageOptions, Pick<ScanOptions, 'onInvalid'> {
  readonly call: CallOptions;
}

export const scanNames: OptionTable<ScanOptions> = {
  ...callNames,
  revision: 'number',
  pageKeys: 'number',
  ...boundNames,
  reverse: 'flag',
  after: true,
  limit: 'number',
  onInvalid: true,
};
const boundedCallNames: OptionTable<CountOptions & DeletePrefixOptions> = { ...callNames, ...boundNames };

/** Stands for a value that was reported to `onInvalid`. */
const skipped = Symbol('skipped');

export function parseListing(what: 'scan' | 'keys', prefix: Bytes, given: ScanOptions): Listing {
  const options = parseStrictOptions(what, given, scanNames);
  const { revision = 0, pageKeys = 1_000, reverse = false, onInvalid } = options;
  const span = spanOf(prefix, options);
  const limit = parseLimit(options.limit);
  const call = resolveCallOptions(options, undefined) ?? noOptions;
  return { span, revision, pageKeys, limit, reverse, keysOnly: what === 'keys', onInvalid, call };
}

export async function readMap<Value>(
  space: Space,
  codec: ValueCodec<Value>,
  listing: Listing,
): Promise<Map<string, Value>> {
  const found = new Map<string, Value>();
  const cursor = new PageCursor(space, listing, listing.call);
  for (let page: Promise<RangeResponse> | undefined = cursor.next(); page !== undefined; ) {
    const { kvs } = await page;
    // The member reads the next page while this one is decoded. If decoding throws, nothing awaits it.
    page = cursor.hasMore ? cursor.next() : undefined;
    page?.catch(() => {});
    for (const kv of kvs) {
      const value = listedValue(codec, kv, listing);
      if (value !== skipped) found.set(kv.key.toString(), value);
    }
  }
  return found;
}

export async function* scanEntries<Value>(
  space: Space,
  codec: ValueCodec<Value>,
  listing: Listing,
): AsyncGenerator<[string, Value], void, undefined> {
  for await (const { kvs } of pagesOf(space, listing, listing.call)) {
    for (const kv of kvs) {
      const value = listedValue(codec, kv, listing);
      if (value !== skipped) yield [kv.key.toString(), value];
    }
  }
}

export async function* scanKeys(space: Space, listing: Listing): AsyncGenerator<string, void, undefined> {
  for await (const { kvs } of pagesOf(space, listing, listing.call)) {
    for (const { key } of kvs) {
      listing.call.signal?.throwIfAborted();
      yield key.toString();
    }
  }
}

export async function* inPages<Value>(
  entries: AsyncIterable<[string, Value]>,
  pageKeys: number,
): AsyncGenerator<Map<string, Value>, void, undefined> {
  let page = new Map<string, Value>();
  for await (const [key, value] of entries) {
    page.set(key, value);
    if (page.size < pageKeys) continue;
    yield page;
    page = new Map();
  }
  if (page.size > 0) yield page;
}

export async function countKeys({ kv }: Space, prefix: Bytes, options: CountOptions): Promise<number> {
  const { start, end, ...call } = parseStrictOptions('count', options, boundedCallNames);
  const { key, rangeEnd } = spanOf(prefix, { start, end });
  return (await kv.get(key, { end: rangeEnd, countOnly: true }, call)).count;
}

/** Sends its only request before it returns, which keeps the order of the handle's writes. */
export async function deleteKeys({ kv }: Space, prefix: Bytes, given: DeletePrefixOptions): Promise<number> {
  const options = parseStrictOptions('deletePrefix', given, boundedCallNames);
  checkDeletedRange(toBuffer(prefix, 'prefix'), options, given ?? noOptions);
  const { key, rangeEnd } = spanOf(prefix, options);
  return (await kv.delete(key, { end: rangeEnd }, resolveCallOptions(options, undefined))).deleted;
}

function listedValue<Value>(
  codec: ValueCodec<Value>,
  kv: KeyValue,
  { call, onInvalid }: Listing,
): Value | typeof skipped {
  call.signal?.throwIfAborted();
  try {
    return readValue(codec, kv);
  } catch (error) {
    if (onInvalid === undefined) throw error;
    callListener(onInvalid, error);
    return skipped;
  }
}

/** Throws TypeError for the mistakes that would delete more than the caller meant. */
function checkDeletedRange(prefix: Buffer, options: DeletePrefixOptions, given: object): void {
  if (prefix.length === 0)
    throw new TypeError("prefix must not be empty; to delete all keys, call kv.delete('', { prefix: true })");
  for (const name of ['start', 'end'] as const) {
    // Parsing drops unset options, whether they are own properties or getters of a class.
    if (!(name in given)) continue;
    if (options[name] === undefined) throw new TypeError(`${name} must be a key or omitted, not undefined or null`);
    const bound = toBuffer(options[name], name);
    // A bound that lacks the prefix can sort so that it excludes no key.
    const order = bound.subarray(0, prefix.length).compare(prefix);
    if (name === 'start' ? order < 0 : order > 0 && !bound.equals(endOfPrefix(prefix)))
      throw new TypeError(`${name} must be a full key that starts with ${inspect(String(prefix))}`);
  }
}
