/**
 * Computes HashKV, the hash of the history up to a revision that members use to detect divergence.
 * It is the CRC-32C of the bucket name followed by each row's key and record, and equals etcd's
 * hash (server/storage/mvcc/hash.go).
 *
 * A row at or below the compact revision is included only if it is its key's current version at the
 * hashed revision, regardless of how far physical removal has progressed. One etcd quirk is
 * reproduced: if no key is live at the hashed revision, every row that compaction retains is
 * included.
 */
import { type Clock, nextTurn } from '@quorate/base';
import { readKeyValueKey } from '@quorate/proto';
import type { TreeIndex } from './index/tree-index.ts';
import { none } from './index/version-table.ts';
import { checksumOfRow, type StoredRow } from './row-checksum.ts';
import type { RowStore } from './row-store.ts';
import type { Checksum, HashResult } from './types.ts';

/** Limits of one slice, which takes a few milliseconds. */
const slice = { rowsMax: 1000, sizeBytes: 1024 * 1024 } as const;

/**
 * Dependencies of hashing. No compaction beyond `compactRevision` may remove rows until it
 * finishes.
 */
export interface HashParts {
  readonly index: TreeIndex;
  readonly rows: RowStore;
  readonly clock: Clock;
  readonly checksum: Checksum;
  /** Called between slices. Throws to abort the hash. */
  readonly checkOpen: () => void;
}

/** Hashes the rows up to `revision`, yielding to the event loop between slices. */
export async function hashHistory(
  parts: HashParts,
  { revision, compactRevision }: { readonly revision: number; readonly compactRevision: number },
): Promise<HashResult> {
  const { index, rows, checksum } = parts;
  // Rows at or below the compact revision are included if they are current at this revision.
  const keptAt = anyAlive(index, revision) ? revision : compactRevision;
  let hash = checksum(Buffer.from('key'), 0);
  const visit = (row: StoredRow): void => {
    if (row.main <= compactRevision && !isKept(index, row, keptAt)) return;
    hash = checksumOfRow(row.rowKey, row.record, checksum, hash);
  };
  for (const _ of rows.scan(Math.max(revision + 1, 0), slice, visit)) {
    await nextTurn(parts.clock);
    parts.checkOpen();
  }
  return { hash: hash >>> 0, hashRevision: revision, compactRevision };
}

function isKept(index: TreeIndex, row: StoredRow, at: number): boolean {
  if (row.tombstone) return false;
  const id = index.findAny(readKeyValueKey(row.record), at);
  return id !== none && index.versions.main(id) === row.main && index.versions.sub(id) === row.sub;
}

function anyAlive(index: TreeIndex, at: number): boolean {
  let found = false;
  index.ascend({ from: '', to: undefined, at }, () => {
    found = true;
    return false;
  });
  return found;
}
