/** What the files of a member with a corrupt store still say about its history and its cluster. */
import { consistentIndexKey, currentRuns, historyKey, parseConsistentIndex, withEntries } from '@quorate/apply';
import { type Bucket, buckets, readRowInFile } from '@quorate/backend';
import { CorruptionError, formatId, type MemberId } from '@quorate/base';
import { ConfState, LogHistory, MemberRecord } from '@quorate/proto';
import type { WalRecovery } from '@quorate/wal';
import { loggedMembership } from '../membership/logged-membership.ts';
import type { Runtime } from '../runtime.ts';
import { storeName } from '../snapshots/snapshotter.ts';

/**
 * Returns the index that the store has applied, or undefined if that is unreadable. Only this index
 * tells a log that has lost its end from one with a torn write.
 */
export function storedIndexOf(runtime: Runtime): Promise<number | undefined> {
  return storedRow(runtime, buckets.meta, consistentIndexKey)
    .then((row) => row && parseConsistentIndex(row).index)
    .catch(() => undefined);
}

/**
 * Returns the history of the log. The store adds the runs before the start of the log, and a later commit
 * index, as far as it is readable and agrees with the log. Another cluster's store could pass for a fork,
 * so `ownStore` is undefined for one.
 */
export async function historyOf(recovery: WalRecovery, ownStore: Runtime | undefined): Promise<LogHistory> {
  const { snapshot, entries, hardState } = recovery;
  const start = snapshot ?? { index: 0, term: 0 };
  const stored = ownStore && (await storedHistoryOf(ownStore).catch(() => undefined));
  const compacted = stored?.runs.filter(({ index }) => index <= start.index) ?? [];
  const runs = withEntries(currentRuns(compacted, start), entries);
  const applied = entries.find(({ index, term }) => index === stored?.index && term === stored.term);
  const commitIndex = Math.max(start.index, hardState.commit, applied?.index ?? 0);
  return { runs, lastIndex: entries.at(-1)?.index ?? start.index, commitIndex };
}

/** Returns whether the store is known to belong to the cluster of this WAL, because it has the WAL's incarnation. */
export function isOwnStore({ memberId, incarnation }: WalRecovery['metadata'], runtime: Runtime): Promise<boolean> {
  return storedRow(runtime, buckets.members, formatId(memberId))
    .then((member) => member !== undefined && MemberRecord.decode(member).incarnation === incarnation)
    .catch(() => false);
}

/** Returns whether the cluster has no other member at the end of this member's log. */
export function isOnlyMember({
  metadata,
  snapshot,
  entries,
}: Pick<WalRecovery, 'metadata' | 'snapshot' | 'entries'>): boolean {
  const { members } = loggedMembership(entries, snapshot && ConfState.decode(snapshot.confState));
  return members.size === 1 && members.has(metadata.memberId);
}

/** Returns the members whose removal the log has as committed. Their IDs are never used again. */
export function removedMembers({ entries, hardState }: Pick<WalRecovery, 'entries' | 'hardState'>): Set<MemberId> {
  const { removals } = loggedMembership(entries.filter(({ index }) => index <= hardState.commit));
  return new Set(removals.map(({ id }) => id));
}

export function ignoreCorruption(error: unknown): undefined {
  if (!(error instanceof CorruptionError)) throw error;
}

/** Returns the store's runs and last entry. */
async function storedHistoryOf(
  runtime: Runtime,
): Promise<(Pick<LogHistory, 'runs'> & { index: number; term: number }) | undefined> {
  const applied = await storedRow(runtime, buckets.meta, consistentIndexKey);
  const history = await storedRow(runtime, buckets.meta, historyKey);
  return applied && { ...parseConsistentIndex(applied), runs: history ? LogHistory.decode(history).runs : [] };
}

async function storedRow({ backends, disk }: Runtime, bucket: Bucket, key: string): Promise<Buffer | undefined> {
  if (!(await backends.exists(storeName))) return undefined;
  // lmdb must not open a corrupt file, so the row is read directly. A store in memory has no file.
  if (await disk.exists(storeName)) {
    const file = await disk.open(storeName, { write: false });
    return readRowInFile(file, bucket, key).finally(() => file.close());
  }
  const store = await backends.open(storeName);
  try {
    return store.get(bucket, key);
  } finally {
    await store.close();
  }
}
