/**
 * `kvctl verify`: all files of a member that does not run; the checks themselves:
 * `backup/src/verify/verify.ts`.
 */

import { resolve } from 'node:path';
import type { Logger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { acquireExistingDataDir, type DataDir, hasCode, NodeDisk, RelocatedDisk } from '@quorate/runtime';
import { walDirectory } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { type VerifyReport, verifyMember } from './verify.ts';

export interface VerifyDataDirOptions {
  readonly dataDir: string;
  /** `--wal-dir`; undefined: `wal` inside the data directory. */
  readonly walDir: string | undefined;
  readonly logger: Logger;
}

/**
 * Holds the directories while it reads, so that no daemon changes them meanwhile; it writes nothing
 * but its ownership. Rejects with StorageError when there is no such directory, or another process
 * uses it.
 */
export async function verifyDataDir({ dataDir, walDir, logger }: VerifyDataDirOptions): Promise<VerifyReport> {
  const held = [await hold(dataDir)];
  try {
    if (walDir !== undefined) held.push(await hold(walDir));
    const disk = new NodeDisk(resolve(dataDir));
    return await verifyMember({
      disk: walDir === undefined ? disk : new RelocatedDisk(disk, walDirectory, new NodeDisk(walDir)),
      checksum: crc32c,
      logger,
    });
  } finally {
    for (const directory of held) await directory?.release();
  }
}

/** Undefined on a read-only file system: no process can own the directory there. */
async function hold(path: string): Promise<DataDir | undefined> {
  try {
    return await acquireExistingDataDir(path, nodeClock);
  } catch (error) {
    if (hasCode((error as Error).cause, 'EROFS')) return undefined;
    throw error;
  }
}
