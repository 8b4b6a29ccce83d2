/** Reads the changes of a series across its files. */
import { type ClusterId, type Disk, formatId } from '@quorate/base';
import { BackupError } from '../backup-error.ts';
import { ChangeFile, type ChangeRecord } from './change-file.ts';
import type { BackupFile } from './file-names.ts';
import { GapError, Position } from './position.ts';

/** The revisions (after, upTo]. */
export interface RecordedRange {
  readonly after: number;
  readonly upTo: number;
}

/** A revision that the recorder knew to be current at a time. */
export interface TimedRevision {
  readonly revision: number;
  readonly timeMs: number;
}

/** The last readable revision and time of a change file. */
export interface FileEnd extends TimedRevision {
  readonly clusterId: ClusterId;
  readonly validBytes: number;
  /** Size of what follows the last valid frame: an interrupted write, or corruption. */
  readonly unreadableBytes: number;
  /** Describes the corruption; undefined if there is none. */
  readonly corruption: string | undefined;
}

/** The recorded revisions on both sides of a time. */
export interface TimeBracket {
  readonly before: TimedRevision;
  /** Undefined if nothing was recorded later. */
  readonly after: TimedRevision | undefined;
  /** Whether corruption hides records between the two. */
  readonly spansCorruption: boolean;
}

/**
 * Yields the changes in a range, from the ordered `files` of one series. Leases are yielded to the
 * end of the last file, because releases up to 0.17.0 wrote a TTL after the change that uses it.
 * Rejects with BackupError if a revision is missing or unreadable.
 */
export async function* recordedChanges(
  disk: Disk,
  files: readonly BackupFile[],
  { after, upTo }: RecordedRange,
): AsyncGenerator<ChangeRecord, void, undefined> {
  if (after >= upTo) return;
  const position = new Position(after);
  const first = files.findLastIndex(({ revision }) => revision <= after + 1);
  let corruption = '';
  for await (const file of openInOrder(disk, files.slice(Math.max(first, 0)), position)) {
    for await (const record of file.records()) {
      if (record.lease !== undefined) yield record;
      else if (position.revision < upTo) yield { ...record, changes: position.take(record.changes, upTo) };
    }
    if (position.revision >= upTo) return;
    corruption = file.isCorrupt ? `: ${corruptionText(file)}` : '';
  }
  throw new BackupError(`the readable changes end at revision ${position.revision}${corruption}`);
}

/** Reads a change file to its end. Rejects with BackupError if its header is corrupt. */
export async function endOf(disk: Disk, file: BackupFile): Promise<FileEnd> {
  const opened = await ChangeFile.open(disk, file);
  try {
    const { clusterId, after, begunMs } = opened.header;
    const position = new Position(after);
    let timeMs = begunMs;
    for await (const record of opened.records()) {
      timeMs = record.timeMs;
      position.take(record.changes);
    }
    const { validBytes, sizeBytes } = opened;
    const corruption = opened.isCorrupt ? corruptionText(opened) : undefined;
    const unreadableBytes = sizeBytes - validBytes;
    return { clusterId, revision: position.revision, timeMs, validBytes, unreadableBytes, corruption };
  } finally {
    await opened.close();
  }
}

/** Finds the records around `timeMs` in the ordered `files` of one series, which must have one. */
export async function bracketTime(disk: Disk, files: readonly BackupFile[], timeMs: number): Promise<TimeBracket> {
  // File names have whole seconds, so a file may have been started up to a second later.
  const first = files.findLastIndex((file) => file.timeMs + 1_000 <= timeMs);
  const candidates = files.slice(Math.max(first, 0));
  const position = new Position(candidates[0]!.revision - 1);
  let before: TimedRevision | undefined;
  let after: TimedRevision | undefined;
  let spansCorruption = false;
  for await (const file of openInOrder(disk, candidates, position)) {
    before ??= { revision: position.revision, timeMs: file.header.begunMs };
    for await (const record of file.records()) {
      const isHeartbeat = record.changes.length === 0 && record.lease === undefined;
      if (!isHeartbeat && position.take(record.changes).length === 0) continue;
      const recorded = { revision: position.revision, timeMs: record.timeMs };
      if (record.timeMs <= timeMs) [before, after, spansCorruption] = [recorded, undefined, false];
      else after ??= recorded;
    }
    if (after !== undefined) break;
    spansCorruption ||= file.isCorrupt;
  }
  return { before: before!, after, spansCorruption };
}

/**
 * Opens one file at a time, and checks that each continues from `position` for the same cluster.
 */
async function* openInOrder(
  disk: Disk,
  files: readonly BackupFile[],
  position: Position,
): AsyncGenerator<ChangeFile, void, undefined> {
  let previous: ChangeFile | undefined;
  for (const file of files) {
    const opened = await ChangeFile.open(disk, file);
    try {
      assertContinues(opened, previous, position.revision);
      yield opened;
    } finally {
      await opened.close();
    }
    previous = opened;
  }
}

function assertContinues({ name, header }: ChangeFile, previous: ChangeFile | undefined, revision: number): void {
  if (previous !== undefined && previous.header.clusterId !== header.clusterId) {
    throw new BackupError(`${name} belongs to cluster ${formatId(header.clusterId)}, unlike ${previous.name}`);
  }
  if (header.after <= revision) return;
  const cause = previous?.isCorrupt ? corruptionText(previous) : `a file before ${name} is truncated or missing`;
  throw new GapError(`the changes between revisions ${revision} and ${header.after} are missing: ${cause}`);
}

function corruptionText({ name, validBytes }: ChangeFile): string {
  return `${name} is corrupt at byte ${validBytes}`;
}
