/** What the files of a member with a corrupt store still say about its history and its cluster. */
import { consistentIndexKey, parseConsistentIndex, readConsistentIndex } from '@quorate/apply';
import { buckets, readRowInFile } from '@quorate/backend';
import { CorruptionError, type Disk, type MemberId } from '@quorate/base';
import { ConfChange, ConfChangeType, ConfState, EntryType } from '@quorate/proto';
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
  const file = await disk.open(storeName, { write: false });
  const row = await readRowInFile(file, buckets.meta, consistentIndexKey).finally(() => file.close());
  return row && parseConsistentIndex(row).index;
}
