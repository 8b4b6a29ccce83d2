/**
 * Reads the events of past revisions for unsynced watchers. A revision is only split if it alone
 * exceeds a slice.
 */
import { readKeyValueKey } from '@quorate/proto';
import type { Revision } from './revision.ts';
import type { StoredRow } from './row-checksum.ts';
import { type ChunkSize, encodeDeleted, type RowStore, type ScanLimits } from './row-store.ts';
import type { Change, PastChanges } from './types.ts';

export interface HistoryLimits extends ScanLimits {
  /** Returns what a change counts toward `sizeBytes`, if that is more than its row. */
  readonly sizeOf?: ((change: Change) => number) | undefined;
}

/**
 * Reads the changes of revisions `from` to `through` inclusive, approximately within `limits`.
 * `from` must not be compacted.
 */
export function readChanges(
  rows: RowStore,
  { from, through }: { readonly from: number; readonly through: number },
  limits: HistoryLimits,
): PastChanges {
  const { changes, isFull } = readChunk(rows, { from, sub: 0, through }, limits);
  if (!isFull) return { changes, through, rest: undefined };
  // The last revision may continue beyond this chunk.
  const { modRevision, sub } = changes.at(-1)!;
  if (changes[0]!.modRevision === modRevision) return { changes, through: modRevision, rest: sub + 1 };
  return {
    changes: changes.filter((change) => change.modRevision < modRevision),
    through: modRevision - 1,
    rest: undefined,
  };
}

/** Reads the changes of one revision from `sub` on, approximately within `limits`. */
export function readRest(rows: RowStore, place: Revision, limits: HistoryLimits): PastChanges {
  const { main, sub } = place;
  const { changes, isFull } = readChunk(rows, { from: main, sub, through: main }, limits);
  return { changes, through: main, rest: isFull ? changes.at(-1)!.sub + 1 : undefined };
}

function readChunk(
  rows: RowStore,
  { from, sub, through }: { readonly from: number; readonly sub: number; readonly through: number },
  limits: HistoryLimits,
): { readonly changes: Change[]; readonly isFull: boolean } {
  const changes: Change[] = [];
  const visit = (row: StoredRow): void => void changes.push(changeOf(row));
  const { value: size } = rows.scan(through + 1, limits, visit, from, sub).next() as IteratorResult<
    ChunkSize,
    undefined
  >;
  const isFull = size !== undefined && (size.rows >= limits.rowsMax || size.sizeBytes >= limits.sizeBytes);
  const { sizeOf } = limits;
  if (sizeOf === undefined) return { changes, isFull };
  let leftBytes = limits.sizeBytes;
  for (const [i, change] of changes.entries()) {
    leftBytes -= sizeOf(change);
    if (leftBytes <= 0) return { changes: changes.slice(0, i + 1), isFull: true };
  }
  return { changes, isFull };
}

function changeOf({ main, sub, tombstone, record }: StoredRow): Change {
  const key = readKeyValueKey(record);
  return tombstone
    ? { type: 'delete', key, record: encodeDeleted(key, main), modRevision: main, sub }
    : { type: 'put', key, record: Buffer.from(record), modRevision: main, sub };
}
