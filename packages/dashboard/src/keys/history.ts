/**
 * Reads the history of a key by watching from an old revision. It includes every version that has
 * not been compacted, and deletions, so deleted keys can be inspected too.
 */
import { stream } from '../api/gateway.ts';
import { numberOf, type WatchResponse } from '../api/messages.ts';
import { type ByteString, toBase64 } from '../text/bytes.ts';
import { readKey, type Version, versionOf } from './version.ts';

export interface Change {
  readonly revision: number;
  /** Undefined if the change was a deletion. */
  readonly version: Version | undefined;
}

export interface History {
  /** Newest first. */
  readonly changes: readonly Change[];
  /** The compaction revision. Older versions may have existed. */
  readonly compacted: number;
  /** True if older changes were omitted. */
  readonly isTruncated: boolean;
}

const changesMax = 500;

export async function historyOf(key: ByteString, compacted: number, signal: AbortSignal): Promise<History> {
  const now = await readKey(key, 0, signal);
  // For a frequently written key, read only the most recent versions.
  const isTruncated = now !== undefined && now.number > changesMax;
  const from = isTruncated ? await revisionOf(now, now.number - changesMax, compacted, signal) : compacted + 1;
  const first =
    compacted > 0 && !isTruncated ? await readKey(key, compacted, signal).catch(() => undefined) : undefined;
  const changes: Change[] = first === undefined ? [] : [{ revision: first.revision, version: first }];
  const end = new AbortController();
  const requests = [{ create_request: { key: toBase64(key), start_revision: from } }, { progress_request: {} }];
  for await (const response of stream<WatchResponse>('watch', requests, AbortSignal.any([signal, end.signal]))) {
    const { created, canceled, cancel_reason, compact_revision, events = [] } = response;
    // A compaction ran since the revision was chosen.
    if (canceled && compact_revision !== undefined) return historyOf(key, numberOf(compact_revision), signal);
    if (canceled) throw new Error(cancel_reason ?? 'the member canceled the watch');
    for (const { type, kv } of events) {
      changes.push({ revision: numberOf(kv.mod_revision), version: type === 'DELETE' ? undefined : versionOf(kv) });
    }
    // The progress response arrives after all past events.
    if (created !== true && events.length === 0) break;
  }
  end.abort();
  return {
    changes: changes.toReversed().slice(0, changesMax),
    compacted,
    isTruncated: isTruncated || changes.length > changesMax,
  };
}

/** Finds the first revision at which the key had at least version `number`, by binary search. */
async function revisionOf(now: Version, number: number, compacted: number, signal: AbortSignal): Promise<number> {
  let [low, high] = [Math.max(now.created, compacted + 1), now.revision];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const found = await readKey(now.key, middle, signal);
    if ((found?.number ?? 0) >= number) high = middle;
    else low = middle + 1;
  }
  return low;
}
