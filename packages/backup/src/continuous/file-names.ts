/**
 * Names of the files in a backup directory. A name describes the content, so a listing is enough to
 * choose files, and names sort in history order:
 *
 *   0001-0000000000012345-20261222T064800Z.db        full backup at revision 12345
 *   0001-0000000000012346-20261222T064800Z.changes   changes from revision 12346 on
 *
 * The first number is the series: a part of the cluster's history without a gap. The next series
 * starts when the cluster has compacted the changes that would follow, or was restored or replaced.
 */
export interface BackupFile extends FilePosition {
  readonly name: string;
  readonly kind: 'full' | 'changes';
  /** The revision of a full backup, or the first revision that a change file can hold. */
  readonly revision: number;
  /** When the file was started, truncated to seconds. */
  readonly timeMs: number;
}

/** The place of a file in the history. */
export interface FilePosition {
  readonly series: number;
  readonly revision: number;
  readonly timeMs: number;
}

/** Name of a full backup that is being downloaded. */
export const fullPartName = 'full.part';

const extensions = { full: 'db', changes: 'changes' } as const;
const pattern = /^(\d{4,})-(\d{16})-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z\.(db|changes)$/;

/** Truncates the time to seconds. */
export function nameOf({ kind, series, revision, timeMs }: Omit<BackupFile, 'name'>): string {
  const time = new Date(timeMs).toISOString().replace(/[-:]|\.\d+/g, '');
  return `${stemOf(series, revision)}-${time}.${extensions[kind]}`;
}

/** Returns the start of a name, before its time. */
export function stemOf(series: number, revision: number): string {
  return `${String(series).padStart(4, '0')}-${String(revision).padStart(16, '0')}`;
}

/** Returns undefined for a file that is not part of the backup. */
export function parseName(name: string): BackupFile | undefined {
  const match = pattern.exec(name);
  if (match === null) return undefined;
  const [series, revision, year, month, day, hour, minute, second] = match.slice(1, 9).map(Number);
  const timeMs = Date.UTC(year!, month! - 1, day, hour, minute, second);
  return {
    name,
    kind: match[9] === extensions.full ? 'full' : 'changes',
    series: series!,
    revision: revision!,
    timeMs,
  };
}

/** Sorts in history order. */
export function compareFiles(a: FilePosition, b: FilePosition): number {
  return a.series - b.series || a.revision - b.revision || a.timeMs - b.timeMs;
}
