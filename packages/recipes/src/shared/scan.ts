/** Reads a key range in pages. */
import type { CallOptions, KeyValue, ValueSpace } from '@quorate/client';
import { endOfPrefix } from '@quorate/client/internal';

export interface ScanRange {
  readonly prefix: string;
  /** Default: the end of the prefix. */
  readonly end?: string;
  readonly pageSize?: number;
  readonly keysOnly?: boolean;
}

/** Reads each page at the latest revision, so that a compaction cannot fail a slow scan. */
export async function* scan(
  db: ValueSpace,
  { prefix, end, pageSize = 1_000, keysOnly = false }: ScanRange,
  call: CallOptions,
): AsyncGenerator<readonly KeyValue[], void, undefined> {
  let from: Uint8Array = Buffer.from(prefix);
  const range = { end: end ?? endOfPrefix(Buffer.from(prefix)), limit: pageSize, keysOnly };
  for (;;) {
    const { kvs, more } = await db.kv.get(from, range, call);
    if (kvs.length > 0) yield kvs;
    if (!more) return;
    from = Buffer.concat([kvs.at(-1)!.key, Buffer.alloc(1)]);
  }
}
