/** Chooses the directory in which test processes store their data. */
import { statfsSync } from 'node:fs';
import { freemem, tmpdir } from 'node:os';

const memoryFiles = '/dev/shm';
/** Minimum free space: more than enough for three workers that each run three-member clusters. */
const bytesMin = 6 * 2 ** 30;

/**
 * Returns a tmpfs if it has enough free space, to avoid disk latency. This hides no bugs: a killed
 * process loses no written data on either, and power failures are tested separately.
 */
export function quickDirectory(): string {
  try {
    const { bavail, bsize } = statfsSync(memoryFiles);
    return Math.min(bavail * bsize, freemem()) >= bytesMin ? memoryFiles : tmpdir();
  } catch {
    return tmpdir();
  }
}
