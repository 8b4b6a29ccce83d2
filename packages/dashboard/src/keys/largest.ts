/**
 * Measures which prefixes use the most space, by reading every value. The member sends one bounded
 * page at a time, so it keeps serving other calls.
 */
import { changesAfter } from '../api/changes.ts';
import { call } from '../api/gateway.ts';
import { type KeyValue, numberOf, type RangeResponse } from '../api/messages.ts';
import { fromBase64, prefixRange, toBase64 } from '../text/bytes.ts';
import { PrefixSizes, type Ranking } from './prefix-sizes.ts';

export interface MeasureOptions {
  readonly signal: AbortSignal;
  /** Receives the number of keys or revisions that have been read, and their total. */
  readonly onProgress: (done: number, total: number) => void;
}

const pageKeysMax = 1_000;
const pageTargetBytes = 512 * 1024;

/** Measures the current keys and values. Each page is read at the latest revision, so a compaction does not matter. */
export async function measureKeys({ signal, onProgress }: MeasureOptions): Promise<Ranking> {
  const sizes = new PrefixSizes();
  let range = prefixRange('');
  for (let done = 0, limit = 1; ; ) {
    const request = { ...range, limit, serializable: true };
    // The limit follows the sizes so far. If the values suddenly get larger, the member ends the page early.
    const page = await call<RangeResponse>('kv/range', request, { signal, seconds: 60, isBoundedPage: true });
    const { kvs = [], count, more } = page;
    const bytes = addAll(sizes, kvs);
    if (!more) return sizes.ranking();
    onProgress(done + kvs.length, done + numberOf(count));
    done += kvs.length;
    limit = Math.min(pageKeysMax, 2 * limit, Math.ceil((kvs.length * pageTargetBytes) / bytes));
    range = { ...range, key: toBase64(`${fromBase64(kvs.at(-1)!.key)}\0`) };
  }
}

/**
 * Measures every value that was written after revision `compacted`, even if it has been overwritten
 * or deleted. `latest` is a recent revision, for the progress.
 */
export async function measureWrites(
  compacted: number,
  latest: number,
  { signal, onProgress }: MeasureOptions,
): Promise<Ranking> {
  const sizes = new PrefixSizes();
  // Deletions take little space, but one of them can have a million events.
  const puts = { ...prefixRange(''), filters: ['NODELETE'] };
  for await (const { events, revision, isCompacted } of changesAfter(puts, compacted, signal)) {
    if (isCompacted) throw new Error('the history was compacted during the measurement');
    const kvs = events.map(({ kv }) => kv);
    addAll(sizes, kvs);
    onProgress(revision - compacted, Math.max(revision, latest) - compacted);
  }
  return sizes.ranking();
}

/** Returns the total size of the key-values. */
function addAll(sizes: PrefixSizes, kvs: readonly KeyValue[]): number {
  let totalBytes = 0;
  for (const kv of kvs) {
    const key = fromBase64(kv.key);
    const bytes = key.length + fromBase64(kv.value).length;
    sizes.add(key, bytes);
    totalBytes += bytes;
  }
  return totalBytes;
}
