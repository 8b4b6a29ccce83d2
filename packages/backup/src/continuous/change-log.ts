/** Lists the recorded changes with their times, for `backup changes`. */
import type { Disk, Key } from '@quorate/base';
import { BackupError, orBackupError } from '../backup-error.ts';
import { endOfSeries, type Series } from './catalog.ts';
import { isDelete } from './change-format.ts';
import { recordedChanges } from './recorded-changes.ts';

export interface LoggedChange {
  readonly revision: number;
  readonly timeMs: number;
  readonly type: 'PUT' | 'DELETE';
  readonly key: Key;
  readonly series: number;
}

/**
 * Passes the changes to keys with `prefix` to `onChanges`, oldest first and in small batches.
 * Continues with the next series after corruption, and rejects with BackupError at the end.
 */
export async function listChanges(
  disk: Disk,
  { series, prefix }: { readonly series: readonly Series[]; readonly prefix: Key },
  onChanges: (changes: readonly LoggedChange[]) => void,
): Promise<void> {
  const listOne = async (one: Series): Promise<void> => {
    const [first] = one.changes;
    if (first === undefined) return;
    const { revision: upTo, corruption } = await endOfSeries(disk, { ...one, fulls: [] });
    for await (const { timeMs, changes } of recordedChanges(disk, one.changes, { after: first.revision - 1, upTo })) {
      const logged = changes.map((change): LoggedChange => {
        const { key, modRevision: revision } = change.kv;
        const type = isDelete(change) ? 'DELETE' : 'PUT';
        return { revision, timeMs, type, key: key.toString('latin1'), series: one.number };
      });
      onChanges(logged.filter(({ key }) => key.startsWith(prefix)));
    }
    if (corruption !== undefined) throw new BackupError(`${corruption}; changes after revision ${upTo} are unreadable`);
  };
  const problems: string[] = [];
  for (const one of series) {
    const outcome = await orBackupError(listOne(one));
    if (outcome instanceof BackupError) problems.push(outcome.message);
  }
  if (problems.length > 0) throw new BackupError(problems.join('; '));
}
