/** Reads a key range in pages. */
import type { CallOptions, KeyValue, ValueSpace } from '@quorate/client';
import { endOfPrefix } from '@quorate/client/internal';

export interface ScanRange {
  readonly prefix: string;
  /** Reads only the keys after this one, which must have the prefix. */
  readonly after?: string | undefined;
  /** Default: the end of the prefix. */
  readonly end?: string;
  readonly pageSize?: number;
  readonly keysOnly?: boolean;
}

/** Reads each page at the latest revision, so that a compaction cannot fail a slow scan. */
export async function* scan(
  db: ValueSpace,
  { prefix, after, end, pageSize = 1_000, keysOnly = false }: ScanRange,
  call: CallOptions,
): AsyncGenerator<readonly KeyValue[], void, undefined> {
  let from: Uint8Array = Buffer.from(after === undefined ? prefix : `${after}\0`);
  const range = { end: end ?? endOfPrefix(Buffer.from(prefix)), limit: pageSize, keysOnly };
  for (;;) {
    const { kvs, more } = await db.kv.get(from, range, call);
    if (kvs.length > 0) yield kvs;
    if (!more) return;
    from = Buffer.concat([kvs.at(-1)!.key, Buffer.alloc(1)]);
  }
}
