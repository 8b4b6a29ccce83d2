/** Reads a range of keys in pages, in either direction and at one revision. */
import type { RangeResponse } from '@quorate/proto';
import type { ResponseWithHeader } from '../calls/api.ts';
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
  /** Maximum total number of keys. Default: 0, for no limit. */
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
}

type Page = ResponseWithHeader<RangeResponse>;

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
    const { reverse = false, keysOnly = false } = this.#options;
    const span = this.#unread!;
    const limit = Math.min(this.#pageKeys, this.#remainingKeys);
    const order = reverse ? 'DESCEND' : 'NONE';
    const options = { end: span.rangeEnd, limit, revision: this.#revision, order, keysOnly } as const;
    let page: Page;
    try {
      page = await this.#space.kv.get(span.key, options, this.#call);
    } catch (error) {
      this.#pageKeys = Math.ceil(limit / 4);
      if (isTooLarge(error) && this.#pageKeys < limit) return this.next();
      throw error;
    }
    const last = page.kvs.at(-1);
    this.#remainingKeys -= page.kvs.length;
    const isLast = !page.more || last === undefined || this.#remainingKeys <= 0;
    this.#unread = isLast ? undefined : spanAfter(span, last.key, reverse);
    if (!isLast && this.#revision === 0) this.#revision = page.header.revision;
    return page;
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
