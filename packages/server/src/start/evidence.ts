/** What the files of a member with a corrupt store still say about its history and its cluster. */
import {
  consistentIndexKey,
  currentRuns,
  historyKey,
  parseConsistentIndex,
  readConsistentIndex,
  withEntries,
} from '@quorate/apply';
import { type Bucket, buckets, readRowInFile } from '@quorate/backend';
import { CorruptionError, type Disk, formatId, type MemberId } from '@quorate/base';
import { ConfChange, ConfChangeType, ConfState, EntryType, LogHistory, MemberRecord } from '@quorate/proto';
import type { WalRecovery } from '@quorate/wal';
import type { Runtime } from '../runtime.ts';
import { storeName } from '../snapshots/snapshotter.ts';

/**
 * Returns the index that the store has applied, or undefined if that is unreadable. Only this index
 * tells a log that has lost its end from one with a torn write.
 */
export async function storedIndexOf({ backends, disk }: Runtime): Promise<number | undefined> {
  if (!(await backends.exists(storeName))) return undefined;
  // lmdb must not open a corrupt file, and a bad sector makes a read fail. A store in memory has no file.
  if (await disk.exists(storeName)) return indexInFile(disk).catch(() => undefined);
  const store = await backends.open(storeName);
  try {
    return readConsistentIndex(store).index;
  } catch (error) {
    return ignoreCorruption(error);
  } finally {
    await store.close();
  }
}

/**
 * Returns the history of the log. The store adds the runs before the start of the log, and a later commit
 * index, as far as it is readable and agrees with the log.
 */
export async function historyOf(recovery: WalRecovery, runtime: Runtime): Promise<LogHistory> {
  const { metadata, snapshot, entries, hardState } = recovery;
  const start = snapshot ?? { index: 0, term: 0 };
  const stored = await storedHistoryOf(metadata, runtime).catch(() => undefined);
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
  const { voters, learners } = snapshot === undefined ? ConfState.create() : ConfState.decode(snapshot.confState);
  const members = new Set([...voters, ...learners]);
  for (const entry of entries) {
    if (entry.type !== EntryType.ENTRY_CONF_CHANGE) continue;
    const { type, nodeId } = ConfChange.decode(entry.data);
    if (type === ConfChangeType.CONF_CHANGE_REMOVE_NODE) members.delete(nodeId);
    else if (type !== ConfChangeType.CONF_CHANGE_UPDATE_NODE) members.add(nodeId);
  }
  return members.size === 1 && members.has(metadata.memberId);
}

/** Returns the members whose removal the log has as committed. Their IDs are never used again. */
export function removedMembers({ entries, hardState }: Pick<WalRecovery, 'entries' | 'hardState'>): Set<MemberId> {
  const changes = entries
    .filter(({ type, index }) => type === EntryType.ENTRY_CONF_CHANGE && index <= hardState.commit)
    .map(({ data }) => ConfChange.decode(data));
  return new Set(
    changes.filter(({ type }) => type === ConfChangeType.CONF_CHANGE_REMOVE_NODE).map(({ nodeId }) => nodeId),
  );
}

export function ignoreCorruption(error: unknown): undefined {
  if (!(error instanceof CorruptionError)) throw error;
}

async function indexInFile(disk: Disk): Promise<number | undefined> {
  const row = await rowInFile(disk, buckets.meta, consistentIndexKey);
  return row && parseConsistentIndex(row).index;
}

/** Returns the store's runs and last entry. Those of another cluster's store could pass for a fork, and are ignored. */
async function storedHistoryOf(
  metadata: WalRecovery['metadata'],
  runtime: Runtime,
): Promise<(Pick<LogHistory, 'runs'> & { index: number; term: number }) | undefined> {
  if (!(await isOwnStore(metadata, runtime))) return undefined;
  const applied = await storedRow(runtime, buckets.meta, consistentIndexKey);
  const history = await storedRow(runtime, buckets.meta, historyKey);
  return applied && { ...parseConsistentIndex(applied), runs: history ? LogHistory.decode(history).runs : [] };
}

async function storedRow({ backends, disk }: Runtime, bucket: Bucket, key: string): Promise<Buffer | undefined> {
  if (!(await backends.exists(storeName))) return undefined;
  if (await disk.exists(storeName)) return rowInFile(disk, bucket, key);
  const store = await backends.open(storeName);
  try {
    return store.get(bucket, key);
  } finally {
    await store.close();
  }
}

async function rowInFile(disk: Disk, bucket: Bucket, key: string): Promise<Buffer | undefined> {
  const file = await disk.open(storeName, { write: false });
  return readRowInFile(file, bucket, key).finally(() => file.close());
}
