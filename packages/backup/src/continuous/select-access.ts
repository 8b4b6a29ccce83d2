/** Chooses the users and roles of a restored state. */
import type { Disk } from '@quorate/base';
import { BackupError, orBackupError } from '../backup-error.ts';
import { type AccessFile, isMarkedAuthEnabled, listAccessFiles, readAccessFile } from './access-files.ts';
import { type AccessState, accessStateOf, isAuthEnabled } from './access-state.ts';
import { type Series, timeText } from './catalog.ts';
import { type BackupFile, compareFiles } from './file-names.ts';
import { FullBackup } from './full-backup.ts';

export interface AccessTarget {
  readonly series: Series;
  readonly revision: number;
  /** Infinity for the newest state. Undefined accepts any time at which the cluster had the revision. */
  readonly timeMs: number | undefined;
}

export interface SelectedAccess {
  readonly state: AccessState;
  /** Set if the cluster may have had another access state. */
  readonly warning: string | undefined;
  /** Set if a restore must fail, because it would serve protected keys without authentication. */
  readonly rejection?: string;
}

/** Returns the access files of a series. Those before its first full backup are only bases of later ones. */
export async function accessFilesOf(disk: Disk, { number, fulls: [first] }: Series): Promise<AccessFile[]> {
  if (first === undefined) return [];
  return (await listAccessFiles(disk)).filter((file) => file.series === number && compareFiles(file, first) > 0);
}

/**
 * Selects the last state that was recorded by the target, in an access file or in `full`, which the
 * keys come from. Rejects with BackupError if that is corrupt.
 */
export async function selectAccess(disk: Disk, target: AccessTarget, full: FullBackup): Promise<SelectedAccess> {
  const { series, revision, timeMs } = target;
  const files = [...series.fulls, ...(await accessFilesOf(disk, series))].sort(compareFiles);
  const precedes = (file: BackupFile | AccessFile): boolean =>
    file.revision <= revision && file.timeMs <= (timeMs ?? Number.POSITIVE_INFINITY);
  const last = files.findLast((file) => precedes(file) && (file.kind === 'access' || file.name === full.name));
  const state = last?.kind === 'access' ? await readOrExplain(disk, last) : await accessStateOf(full);

  const at = files.findLastIndex(precedes);
  const [gap, next] = [files[at], files[at + 1]];
  const isInGap = gap?.kind === 'access-gap' && (timeMs !== undefined || gap.revision < revision);
  if (!isInGap) return { state, warning: undefined };
  const end = next === undefined ? '' : ` and before ${timeText(next.timeMs)} (revision ${next.revision})`;
  const change = `users, roles or authentication changed after ${timeText(gap.timeMs)} (revision ${gap.revision})${end}`;
  const setting = isAuthEnabled(state) ? 'enabled' : 'disabled';
  const advice = 'check them before clients connect';
  const warning = `${change}; this state has the earlier ones, with authentication ${setting}: ${advice}`;
  if (isAuthEnabled(state)) return { state, warning };
  // Keys that may have been written under authentication must not be restored without it.
  const later = next === undefined ? state : await stateIn(disk, next);
  if (isAuthEnabled(later)) {
    return { state: later, warning: `${change}; this state has the later ones, with authentication enabled` };
  }
  if (!(await isMarkedAuthEnabled(disk, gap.name))) return { state, warning };
  const rejection =
    `authentication was enabled after ${timeText(gap.timeMs)}, but the backup lacks the users of that time. ` +
    `If the cluster is running, run \`kvctl backup run\` as a user with the role root. Otherwise, use --series ` +
    `${series.number} --rev ${gap.revision} for the state before that, or move ${gap.name} out of the directory ` +
    'to restore this state with authentication disabled';
  return { state, warning, rejection };
}

/** A gap file and a corrupt full backup have no rows. */
async function stateIn(disk: Disk, file: BackupFile | AccessFile): Promise<AccessState> {
  if (file.kind === 'access') return readOrExplain(disk, file);
  const full = file.kind === 'full' ? await orBackupError(FullBackup.open(disk, file.name)) : undefined;
  if (!(full instanceof FullBackup)) return new Map();
  try {
    return await accessStateOf(full);
  } finally {
    await full.close();
  }
}

async function readOrExplain(disk: Disk, { name }: AccessFile): Promise<AccessState> {
  const state = await orBackupError(readAccessFile(disk, name));
  if (!(state instanceof BackupError)) return state;
  throw new BackupError(`${state.message}; to accept earlier users and roles, move ${name} out of the directory`);
}
