/** Keeps a restored store from replaying the WAL of the member that it replaces. */
import type { Disk } from '@quorate/base';
import { readWalMetadata, verifyWal } from '@quorate/wal';
import { StartError } from '../common/start-error.ts';
import type { Runtime } from '../runtime.ts';
import { walDirectory } from './bootstrap.ts';
import { storedIndexOf } from './evidence.ts';

/**
 * Rejects with StartError if a restore has left its WAL in the data directory, `dataDisk`, while
 * `--wal-dir` has another one. A copy of the same WAL is accepted, and so is a leftover that the
 * store has moved past. Modifies nothing.
 */
export async function refuseOldWal(dataDisk: Disk, runtime: Runtime): Promise<void> {
  // An unreadable leftover is irrelevant, and the startup reports an unreadable WAL with its procedure.
  if (!(await hasUnusedRestoredWal(dataDisk, runtime).catch(() => false))) return;
  throw new StartError(
    'the data directory was restored with its own write-ahead log, but --wal-dir has another one, whose writes would be ' +
      'replayed; move the contents of --wal-dir elsewhere, and then move the files in the wal directory of --data-dir into --wal-dir',
  );
}

async function hasUnusedRestoredWal(dataDisk: Disk, runtime: Runtime): Promise<boolean> {
  const location = { disk: dataDisk, directory: walDirectory, logger: runtime.logger };
  const unused = await readWalMetadata(location);
  const used = unused && (await readWalMetadata({ disk: runtime.disk, directory: walDirectory }));
  if (used === undefined || used.incarnation === unused?.incarnation) return false;
  // A restore starts its WAL at the store's index.
  const { snapshot } = await verifyWal(location);
  return snapshot !== undefined && snapshot.index === (await storedIndexOf(runtime));
}
