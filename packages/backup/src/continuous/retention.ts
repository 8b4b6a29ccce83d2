/** Deletes the files that the retention period no longer needs. */
import type { Disk } from '@quorate/base';
import { BackupError, orBackupError } from '../backup-error.ts';
import { listAccessFiles, readAccessContent } from './access-files.ts';
import { listSeries, type Series } from './catalog.ts';
import { type BackupFile, compareFiles } from './file-names.ts';
import { FullBackup } from './full-backup.ts';
import type { RecorderOptions } from './recorder-options.ts';
import { syncDirectory } from './sync-directory.ts';

/**
 * Keeps the newest intact full backup from before the retention period, and everything after it.
 */
export async function applyRetention({ disk, clock, keepMs, onEvent }: RecorderOptions): Promise<void> {
  if (keepMs === 0) return;
  const sinceMs = clock.wallMs() - keepMs;
  const all = await listSeries(disk);
  const candidates = all.flatMap(({ fulls }) => fulls).filter(({ timeMs }) => timeMs <= sinceMs);
  for (const base of candidates.reverse()) {
    const names = [...filesBefore(all, base).map(({ name }) => name), ...(await accessNamesBefore(disk, base))];
    if (names.length === 0) return;
    if (!(await isIntact(disk, base))) continue;
    for (const name of names) {
      await disk.remove(name);
      // A power failure may keep any subset of unsynced deletions, regardless of their order.
      await syncDirectory(disk);
    }
    onEvent({ kind: 'removed', names });
    return;
  }
}

/** Full backups come first, so an interrupted deletion leaves none whose changes are missing. */
function filesBefore(all: readonly Series[], base: BackupFile): BackupFile[] {
  const fulls = all.flatMap((series) => series.fulls).filter((full) => compareFiles(full, base) < 0);
  // A change file ends where the next one of its series starts.
  const endsBeforeBase = (next: BackupFile | undefined): boolean =>
    next !== undefined && next.revision <= base.revision + 1;
  const changes = all.flatMap((series) =>
    series.changes.filter(
      (_, i) => series.number < base.series || (series.number === base.series && endsBeforeBase(series.changes[i + 1])),
    ),
  );
  return [...fulls, ...changes];
}

/** The newest come first, so an interrupted deletion leaves no file whose base is missing. */
async function accessNamesBefore(disk: Disk, full: BackupFile): Promise<string[]> {
  const files = await listAccessFiles(disk);
  const expired = files.filter((file) => compareFiles(file, full) < 0).map(({ name }) => name);
  // Later files have the same base as the first one that is kept, or a newer one.
  const kept = files.slice(expired.length).find(({ kind }) => kind === 'access');
  const content = kept === undefined ? undefined : await orBackupError(readAccessContent(disk, kept.name));
  if (content instanceof BackupError) return [];
  return expired.filter((name) => name !== content?.base).reverse();
}

async function isIntact(disk: Disk, { name }: BackupFile): Promise<boolean> {
  const full = await orBackupError(FullBackup.open(disk, name));
  if (full instanceof BackupError) return false;
  await full.close();
  return true;
}
