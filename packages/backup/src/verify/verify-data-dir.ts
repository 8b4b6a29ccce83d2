/** Locks and verifies the data directory of a stopped member (`kvctl verify`). */

import { resolve } from 'node:path';
import type { Logger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { acquireExistingDataDir, type DataDir, hasCode, NodeDisk, RelocatedDisk } from '@quorate/runtime';
import { walDirectory } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { type VerifyReport, verifyMember } from './verify.ts';

export interface VerifyDataDirOptions {
  readonly dataDir: string;
  /** `--wal-dir`. The default is `wal` in the data directory. */
  readonly walDir: string | undefined;
  readonly logger: Logger;
}

/**
 * Locks the directories while reading, so that no member can modify them. Writes only the lock.
 * Rejects with StorageError if a directory is missing or in use by another process.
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

/**
 * Locks a directory. Returns undefined on a read-only file system, where no process can lock it.
 */
async function hold(path: string): Promise<DataDir | undefined> {
  try {
    return await acquireExistingDataDir(path, nodeClock);
  } catch (error) {
    if (hasCode((error as Error).cause, 'EROFS')) return undefined;
    throw error;
  }
}
