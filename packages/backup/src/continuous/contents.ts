/** Summarizes a backup directory for `backup list`, with one part per full backup. */
import type { Disk } from '@quorate/base';
import { endOfSeries, listSeries, type Series, timeText, totalBytes } from './catalog.ts';
import { type BackupFile, compareFiles } from './file-names.ts';
import { accessFilesOf } from './select-access.ts';

/** A full backup and the changes up to the next one. Every revision in between can be restored. */
export interface BackupPart {
  readonly series: number;
  readonly firstRevision: number;
  readonly lastRevision: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly fullBytes: number;
  readonly changesBytes: number;
}

export interface BackupContents {
  /** Oldest first. */
  readonly parts: readonly BackupPart[];
  /** Reasons why the parts cover less than what was recorded. */
  readonly warnings: readonly string[];
}

export async function listContents(disk: Disk): Promise<BackupContents> {
  const parts: BackupPart[] = [];
  const warnings: string[] = [];
  for (const series of await listSeries(disk)) {
    const last = await endOfSeries(disk, series);
    if (series.fulls.length === 0) warnings.push(`series ${series.number} has no full backup, and cannot be restored`);
    if (last.corruption !== undefined) {
      warnings.push(`${last.corruption}; series ${series.number} is readable up to revision ${last.revision}`);
    }
    const accessFiles = await accessFilesOf(disk, series);
    const [gap, newestFull] = [accessFiles.at(-1), series.fulls.at(-1)];
    if (gap?.kind === 'access-gap' && compareFiles(gap, newestFull!) > 0) {
      warnings.push(
        `series ${series.number} lacks a change of users, roles or authentication after ${timeText(gap.timeMs)}`,
      );
    }
    for (const [i, full] of series.fulls.entries()) {
      const next = series.fulls[i + 1];
      const end = next ?? last;
      const changes = changesBetween(series, i === 0 ? 0 : full.revision, next);
      const access = accessFiles.filter(
        (file) => compareFiles(file, full) > 0 && (next === undefined || compareFiles(file, next) <= 0),
      );
      parts.push({
        series: series.number,
        firstRevision: full.revision,
        lastRevision: end.revision,
        fromMs: full.timeMs,
        toMs: end.timeMs,
        fullBytes: await totalBytes(disk, [full]),
        changesBytes: await totalBytes(disk, [...changes, ...access]),
      });
    }
  }
  return { parts, warnings };
}

/** A change file that starts before a full backup counts toward the previous one, or else toward the first. */
function changesBetween({ changes }: Series, revision: number, next: BackupFile | undefined): BackupFile[] {
  return changes.filter(
    (file) => file.revision > revision && file.revision <= (next?.revision ?? Number.POSITIVE_INFINITY),
  );
}
