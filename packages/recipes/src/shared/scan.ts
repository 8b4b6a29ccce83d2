/** Reads a key range in pages. */
import type { CallOptions, KeyValue, ValueSpace } from '@quorate/client';
import { defaultPageKeys, endOfPrefix, pagesOf } from '@quorate/client/internal';

export interface ScanRange {
  readonly prefix: string;
  /** Reads only the keys after this one, which must have the prefix. */
  readonly after?: string | undefined;
  /** Default: the end of the prefix. */
  readonly end?: string;
  readonly pageSize?: number;
  /** Maximum number of keys. Default: no limit. */
  readonly limit?: number;
  /** Reads neither values nor leases. */
  readonly keysOnly?: boolean;
}

/** Reads each page at the latest revision, so that a compaction cannot fail a slow scan. */
export async function* scan(
  db: ValueSpace,
  { prefix, after, end, pageSize = defaultPageKeys, limit = 0, keysOnly = false }: ScanRange,
  call: CallOptions,
): AsyncGenerator<readonly KeyValue[], void, undefined> {
  const key = Buffer.from(after === undefined ? prefix : `${after}\0`);
  const span = { key, rangeEnd: end === undefined ? endOfPrefix(Buffer.from(prefix)) : Buffer.from(end) };
  const paging = { span, revision: 0, readsLatest: true, pageKeys: pageSize, limit, boundsBytes: true, keysOnly };
  for await (const { kvs } of pagesOf(db, paging, call)) if (kvs.length > 0) yield kvs;
}
