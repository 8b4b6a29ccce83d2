/** Lists the series in a backup directory, and finds where each one ends. */
import type { ClusterId, Disk } from '@quorate/base';
import { BackupError, orBackupError } from '../backup-error.ts';
import { type BackupFile, compareFiles, parseName } from './file-names.ts';
import { endOf, type TimedRevision } from './recorded-changes.ts';

/** The files of one series, each kind in order. */
export interface Series {
  readonly number: number;
  readonly fulls: readonly BackupFile[];
  readonly changes: readonly BackupFile[];
}

/** The newest readable state of a series. */
export interface SeriesEnd extends TimedRevision {
  /** Undefined if no change file is readable. */
  readonly clusterId: ClusterId | undefined;
  /** Describes corruption in the newest change file, which may hide later revisions. */
  readonly corruption: string | undefined;
  /** Size of an interrupted write at the end of the newest change file. */
  readonly tornBytes: number;
}

/** Returns all series, oldest first. Ignores unrelated files. */
export async function listSeries(disk: Disk): Promise<Series[]> {
  const files = (await disk.list('')).flatMap((name) => parseName(name) ?? []).sort(compareFiles);
  return [...new Set(files.map(({ series }) => series))].map((number) => {
    const own = files.filter(({ series }) => series === number);
    return {
      number,
      fulls: own.filter(({ kind }) => kind === 'full'),
      changes: own.filter(({ kind }) => kind === 'changes'),
    };
  });
}

/** Finds the last readable change, or the last full backup if that is newer. */
export async function endOfSeries(disk: Disk, { fulls, changes }: Series): Promise<SeriesEnd> {
  const full = fulls.at(-1);
  let corruption: string | undefined;
  for (const file of changes.toReversed()) {
    const end = await orBackupError(endOf(disk, file));
    corruption ??= end instanceof BackupError ? end.message : end.corruption;
    if (end instanceof BackupError) continue;
    const { revision, timeMs } = full !== undefined && full.revision > end.revision ? full : end;
    const tornBytes = corruption === undefined ? end.unreadableBytes : 0;
    return { revision, timeMs, clusterId: end.clusterId, corruption, tornBytes };
  }
  const { revision, timeMs } = full ?? { revision: changes[0]!.revision - 1, timeMs: changes[0]!.timeMs };
  return { revision, timeMs, clusterId: undefined, corruption, tornBytes: 0 };
}

export async function totalBytes(disk: Disk, files: readonly Pick<BackupFile, 'name'>[]): Promise<number> {
  let sizeBytes = 0;
  for (const { name } of files) {
    const file = await disk.open(name, { write: false });
    try {
      sizeBytes += await file.size();
    } finally {
      await file.close();
    }
  }
  return sizeBytes;
}

export function timeText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}
