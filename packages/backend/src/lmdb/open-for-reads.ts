/**
 * Opens a data file for reads that do not update its access time. That update goes through the file
 * system's journal, so on a stalled disk it would block even a read from the page cache.
 */
import { constants, openSync } from 'node:fs';

/** Returns a read-only descriptor. */
export function openForReads(path: string): number {
  try {
    return openSync(path, constants.O_RDONLY | (constants.O_NOATIME ?? 0));
  } catch (error) {
    // Only the file's owner may use the flag, which exists only on Linux.
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') throw error;
    return openSync(path, 'r');
  }
}
