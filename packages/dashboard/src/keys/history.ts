/**
 * Reads the history of a key by watching from an old revision. It includes every version that has
 * not been compacted, and deletions, so deleted keys can be inspected too.
 */
import { changesAfter } from '../api/changes.ts';
import { numberOf } from '../api/messages.ts';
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
  /** The history is complete up to this revision. */
  readonly revision: number;
  /** True if older changes were omitted. */
  readonly isTruncated: boolean;
}

const changesMax = 500;

/** Reads the latest changes up to revision `upTo`, by default the current one. */
export async function historyOf(
  key: ByteString,
  compacted: number,
  signal: AbortSignal,
  upTo?: number,
): Promise<History> {
  const last = await readKey(key, upTo, signal);
  // For a frequently written key, read only the most recent versions.
  const isLong = last !== undefined && last.number > changesMax;
  const from = isLong ? await revisionOf(last, last.number - changesMax, compacted, signal) : compacted + 1;
  const isTruncated = from > compacted + 1;
  const first =
    compacted > 0 && !isTruncated ? await readKey(key, compacted, signal).catch(() => undefined) : undefined;
  const changes: Change[] = first === undefined ? [] : [{ revision: first.revision, version: first }];
  return extendHistory(key, { changes, compacted, revision: from - 1, isTruncated }, signal, upTo);
}

/**
 * Adds the changes since `history` was read. It starts over if the member contradicts that history,
 * as it does after the cluster was wiped or restored from an older backup.
 */
export async function followHistory(
  key: ByteString,
  history: History,
  compacted: number,
  signal: AbortSignal,
): Promise<History> {
  const extended = await extendHistory(key, history, signal);
  const expected = extended.changes[0]?.version;
  const stored = await readKey(key, extended.revision, signal);
  const isRewound = extended.revision < Math.max(history.revision, history.compacted);
  const isConsistent = !isRewound && stored?.revision === expected?.revision && stored?.value === expected?.value;
  return isConsistent ? extended : historyOf(key, compacted, signal);
}

async function extendHistory(key: ByteString, history: History, signal: AbortSignal, upTo?: number): Promise<History> {
  const end = upTo ?? Number.POSITIVE_INFINITY;
  let { changes, revision, isTruncated } = history;
  for await (const batch of changesAfter({ key: toBase64(key) }, revision, signal)) {
    if (batch.isCompacted) return historyOf(key, batch.revision + 1, signal, upTo);
    const added = batch.events
      .map(({ type, kv }) => ({
        revision: numberOf(kv.mod_revision),
        version: type === 'DELETE' ? undefined : versionOf(kv),
      }))
      .filter((change) => change.revision <= end);
    isTruncated ||= changes.length + added.length > changesMax;
    changes = [...added.reverse(), ...changes].slice(0, changesMax);
    revision = Math.min(batch.revision, end);
    if (revision === end) break;
  }
  return { ...history, changes, revision, isTruncated };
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
