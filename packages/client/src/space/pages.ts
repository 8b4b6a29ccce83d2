/** Reads a range of keys in pages, in either direction and at one revision. */
import type { RangeResponse } from '@quorate/proto';
import type { ResponseWithHeader } from '../calls/api.ts';
import { boundedPage } from '../calls/bounded-page.ts';
import type { CallOptions } from '../calls/call-options.ts';
import { isTooLarge } from '../common/error-kinds.ts';
import { type KeySpan, spanAfter } from '../kv/key-span.ts';
import { holdRevision } from './revision-hold.ts';
import type { Space } from './space.ts';

/** The range and page size of a paginated read. */
export interface PageOptions {
  readonly span: KeySpan;
  /** Revision to read at, or 0 for that of the first page. */
  readonly revision: number;
  /** Number of keys per request. Pages become smaller if one exceeds a size limit. */
  readonly pageKeys: number;
  /** Also bounds the size of a page in bytes, so that any page can have fewer than `pageKeys`. */
  readonly boundsBytes?: boolean;
  /** Maximum total number of keys. Default: 0, for no limit. */
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
}

type Page = ResponseWithHeader<RangeResponse>;

export const defaultPageKeys = 1_000;

/** The position of a paginated read. A caller that may pause between pages needs {@link pagesOf}. */
export class PageCursor {
  readonly #space: Space;
  readonly #options: PageOptions;
  readonly #call: CallOptions;
  /** Undefined after the last page. */
  #unread: KeySpan | undefined;
  #revision: number;
  #pageKeys: number;
  #remainingKeys: number;
  /** The size of the largest page since one was too large. */
  #largestBytes = 0;

  constructor(space: Space, options: PageOptions, call: CallOptions) {
    this.#space = space;
    this.#options = options;
    this.#call = call;
    this.#unread = options.span;
    this.#revision = options.revision;
    this.#pageKeys = options.pageKeys;
    this.#remainingKeys = options.limit || Number.POSITIVE_INFINITY;
  }

  get hasMore(): boolean {
    return this.#unread !== undefined;
  }

  /** The revision of the next page, or 0 for the current one. */
  get revision(): number {
    return this.#revision;
  }

  /** Reads the next page. Requires {@link hasMore}, and that the previous page has arrived. */
  async next(): Promise<Page> {
    const { reverse = false, keysOnly = false, boundsBytes = false } = this.#options;
    const span = this.#unread!;
    const limit = Math.min(this.#pageKeys, this.#remainingKeys);
    const order = reverse ? 'DESCEND' : 'NONE';
    const options = { end: span.rangeEnd, limit, revision: this.#revision, order, keysOnly } as const;
    // A single key is returned whatever its size.
    const call = boundsBytes && limit !== 1 ? boundedPage(this.#call) : this.#call;
    let page: Page;
    try {
      page = await this.#space.kv.get(span.key, options, call);
    } catch (error) {
      if (!isTooLarge(error) || limit === 1) throw error;
      // A limit of 0 requests all keys.
      this.#pageKeys = limit > 0 && Number.isFinite(limit) ? Math.ceil(limit / 4) : defaultPageKeys;
      return this.next();
    }
    if (this.#pageKeys !== this.#options.pageKeys) this.#regrow(page);
    const last = page.kvs.at(-1);
    this.#remainingKeys -= page.kvs.length;
    const isLast = !page.more || last === undefined || this.#remainingKeys <= 0;
    this.#unread = isLast ? undefined : spanAfter(span, last.key, reverse);
    if (!isLast && this.#revision === 0) this.#revision = page.header.revision;
    return page;
  }

  /** Doubles the pages again once the large values have passed, but only to a size that has already worked. */
  #regrow({ kvs }: Page): void {
    const sizeBytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    this.#largestBytes = Math.max(this.#largestBytes, sizeBytes);
    if (2 * sizeBytes > this.#largestBytes) return;
    const { pageKeys } = this.#options;
    this.#pageKeys = Math.min(2 * this.#pageKeys, pageKeys > 0 ? pageKeys : Number.POSITIVE_INFINITY);
  }
}

/** Yields at least one page, and delays the compaction of its revision while the caller processes it. */
export async function* pagesOf(
  space: Space,
  options: PageOptions,
  call: CallOptions,
): AsyncGenerator<Page, void, undefined> {
  const cursor = new PageCursor(space, options, call);
  for (;;) {
    const page = await cursor.next();
    if (!cursor.hasMore) return yield page;
    const hold = holdRevision(space, { key: options.span.key, revision: cursor.revision }, call);
    try {
      yield page;
    } finally {
      hold.release();
    }
  }
}
