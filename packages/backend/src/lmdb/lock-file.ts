/**
 * Preallocates lmdb's lock file, so that a full disk or missing permissions cause an error instead
 * of a crash. The file is memory-mapped, and touching an unallocated page on a full disk would
 * silently kill the process.
 */
import { constants, open } from 'node:fs/promises';
import { inheritOwner } from '@quorate/base/node';
import { memberViewsMax } from '../view-limit.ts';
import { attempt, lockSuffix } from './store-files.ts';

/** Size of one reader slot in the lock file. */
export const slotBytes = 64;
/**
 * Number of reader slots: one per view, plus spares for short reads. lmdb's default of 126 is too
 * low.
 */
export const readersMax: number = memberViewsMax + 128;
/** Size of the lock file: lmdb's header followed by the reader slots. */
const lockBytes = 4096 + readersMax * slotBytes;
/** The unit of `Stats.blocks`. */
const blockBytes = 512;

/** Preallocates the lock file of a store that no process has open. Rejects with StorageError. */
export async function prepareLockFile(storePath: string): Promise<void> {
  const path = storePath + lockSuffix;
  await attempt('open', path, async () => {
    const file = await open(path, constants.O_RDWR | constants.O_CREAT, 0o600);
    inheritOwner(path);
    try {
      const { size, blocks } = await file.stat();
      if (size === lockBytes && blocks * blockBytes >= size) return;
      await file.truncate(lockBytes);
      // Unlike write(), this continues after a short write, which would leave the rest unallocated.
      await file.writeFile(Buffer.alloc(lockBytes));
    } finally {
      await file.close();
    }
  });
}
