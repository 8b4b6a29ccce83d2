/**
 * `kvctl defrag --data-dir`: the store of a member that does not run, made as small as it can be.
 */
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type Defragmentation, lmdbBackendFactory } from '@quorate/backend';
import { type Clock, type Logger, noCrashPoints, StorageError, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { giveTo } from './chown.ts';
import { acquireExistingDataDir } from './data-dir.ts';

export interface DefragmentDataDirOptions {
  readonly dataDir: string;
  readonly logger: Logger;
}

/** As a member names its store. */
const storeName = 'db';

/** No member needs the disk meanwhile: no pauses. */
const eagerClock: Clock = {
  nowMs: () => nodeClock.nowMs(),
  wallMs: () => nodeClock.wallMs(),
  after: (_delayMs, run) => nodeClock.after(0, run),
  soon: (run) => nodeClock.soon(run),
};

/**
 * Holds the directory meanwhile, so that no daemon starts on it. The store keeps its owner, also
 * when root calls. Rejects with StorageError when there is no such directory or no store in it, or
 * another process uses it, and with DefragmentError when there is no room for the copy; the store
 * is as before then.
 */
export async function defragmentDataDir({ dataDir, logger }: DefragmentDataDirOptions): Promise<Defragmentation> {
  const owned = await acquireExistingDataDir(dataDir, nodeClock);
  try {
    const backends = lmdbBackendFactory({
      directory: owned.pinned,
      clock: nodeClock,
      logger,
      meter: silentMeter,
      crash: noCrashPoints,
    });
    if (!(await backends.exists(storeName))) {
      throw new StorageError('data-dir', 'open', 'there is no store in the directory', { path: owned.path });
    }
    const owner = await owned.pinned.use((root) => stat(join(root, storeName)));
    const backend = await backends.open(storeName);
    try {
      return (await backend.defragment(eagerClock))!;
    } finally {
      await backend.close();
      await owned.pinned.use((root) => giveTo(owner, [join(root, storeName), join(root, `${storeName}-lock`)]));
    }
  } finally {
    await owned.release();
  }
}
