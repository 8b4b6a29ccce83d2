/** Read-only WAL verification for `kvctl verify`, with the same checks as startup. */
import { readLog } from './log-reader.ts';
import type { WalLocation, WalMetadata, WalRecoveryBounds } from './options.ts';
import type { Replayed } from './replay.ts';

/** Summary of a valid log. */
export interface WalReport extends Pick<Replayed, 'snapshot' | 'entries'> {
  readonly metadata: WalMetadata;
  readonly segments: readonly WalSegmentReport[];
  /** Index of the snapshot mark, after which the log starts. */
  readonly snapshotIndex: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  /** Size of the unacknowledged torn tail that opening would truncate, or 0 for a clean log. */
  readonly tornBytes: number;
  /** Returns the term of the entry or snapshot mark at `index`, or undefined outside the log. */
  readonly termAt: (index: number) => number | undefined;
}

/** Summary of one segment. */
export interface WalSegmentReport {
  readonly name: string;
  readonly sizeBytes: number;
  /** Size of the header and all complete groups. */
  readonly usedBytes: number;
  readonly isSealed: boolean;
}

/** Reads and validates the whole log. Throws CorruptionError if opening it would fail. */
export async function verifyWal(location: WalLocation, bounds: WalRecoveryBounds = {}): Promise<WalReport> {
  const { metadata, replayed, segments, tornBytes } = await readLog(location, bounds);
  const snapshotIndex = replayed.snapshot?.index ?? 0;
  return {
    metadata,
    snapshot: replayed.snapshot,
    entries: replayed.entries,
    segments: segments.map(({ name, header, end }) => ({
      name: name.name,
      sizeBytes: header.sizeBytes,
      usedBytes: end.offset,
      isSealed: end.isSealed,
    })),
    snapshotIndex,
    lastIndex: replayed.entries.at(-1)?.index ?? snapshotIndex,
    commitIndex: replayed.hardState.commit,
    tornBytes,
    termAt: (index) =>
      index === snapshotIndex ? replayed.snapshot?.term : replayed.entries[index - snapshotIndex - 1]?.term,
  };
}
