/** Implements `kvctl defrag --data-dir`, which defragments the store of a stopped member. */
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type Defragmentation, defragmentClosedStore, lmdbBackendFactory } from '@quorate/backend';
import { type Logger, noCrashPoints, StorageError, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { chownAll } from './chown.ts';
import { acquireExistingDataDir } from './data-dir.ts';

export interface DefragmentDataDirOptions {
  readonly dataDir: string;
  readonly logger: Logger;
}

/** File name of a member's store. */
const storeName = 'db';

/**
 * Defragments the store while holding the directory lock, and preserves the file owner even when
 * run as root. Rejects with StorageError if the directory or store is missing or in use, and with
 * DefragmentError if there is not enough space for the copy. The store is unchanged in both cases.
 */
export async function defragmentDataDir({ dataDir, logger }: DefragmentDataDirOptions): Promise<Defragmentation> {
  const owned = await acquireExistingDataDir(dataDir, nodeClock);
  try {
    const options = { directory: owned.pinned, clock: nodeClock, logger, meter: silentMeter, crash: noCrashPoints };
    if (!(await lmdbBackendFactory(options).exists(storeName))) {
      throw new StorageError('data-dir', 'open', 'the directory contains no store', { path: owned.path });
    }
    const owner = await owned.pinned.use((root) => stat(join(root, storeName)));
    try {
      return await defragmentClosedStore(options, storeName);
    } finally {
      await owned.pinned.use((root) => chownAll(owner, [join(root, storeName), join(root, `${storeName}-lock`)]));
    }
  } finally {
    await owned.release();
  }
}
