/** Opens backup files, and builds a new directory under another name until it is whole. */

import { mkdir, readdir, realpath, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { type DiskFile, StorageError } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import {
  acquireExistingDataDir,
  giveTreeTo,
  hasCode,
  makeDirectory,
  NodeDisk,
  ownershipNames,
  reasonOf,
  syncDirectory,
  syncName,
} from '@quorate/runtime';
import { StartError } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { BackupError } from './backup-error.ts';
import { type BackupStatus, backupStatus } from './backup-status.ts';

/** Where a directory is built, in it or beside it. */
const stagingName = 'restoring';

/** Opens a backup for reading. Rejects with BackupError in etcdutl's words. */
export async function openBackupFile(path: string): Promise<DiskFile> {
  try {
    return await new NodeDisk('/').open(await realpath(path), { write: false });
  } catch (error) {
    throw new BackupError(`open ${path}: ${reasonOf(error)}`, { cause: error });
  }
}

/** Reads and checks a backup. Rejects with BackupError, or CorruptionError for a damaged frame. */
export async function backupFileStatus(path: string): Promise<BackupStatus> {
  const file = await openBackupFile(path);
  try {
    return await backupStatus(file, crc32c);
  } finally {
    await file.close();
  }
}

/** A directory under construction. */
export interface NewDirectory {
  /** Where to build; exists, with mode 0700, and is empty. */
  readonly staging: string;
  /**
   * Gives what was built its name, durably, `last` after everything else. One rename when the
   * directory did not exist; one for each entry when it did, because it may be a mount point.
   */
  publish(last?: string): Promise<void>;
  /** Removes what was built. */
  discard(): Promise<void>;
}

/**
 * Begins a directory at `path`, which must be absent or empty. `flag` is what the person called it.
 * Rejects with StartError, with nothing changed, when there is something, or when another restore
 * builds there or died there, and with StorageError when another process uses the directory. One
 * that exists is owned until it is published or discarded, and its user gets the files.
 */
export async function beginDirectory(path: string, flag: string): Promise<NewDirectory> {
  const target = resolve(path);
  const exists = await isEmptyDirectory(path, flag);
  const owned = exists ? await acquireExistingDataDir(target, nodeClock) : undefined;
  const staging = exists ? join(target, stagingName) : `${target}.${stagingName}`;
  try {
    // Another process may have used it until a moment ago.
    if (exists) await isEmptyDirectory(path, flag);
    await attempt(flag, () => makeDirectory(dirname(staging)));
    await makeStaging(staging, flag);
  } catch (error) {
    await owned?.release();
    throw error;
  }
  const publish = async (last?: string): Promise<void> => {
    owned?.pinned.check();
    if (exists) await giveTreeTo(await stat(target), staging);
    await syncDirectory(staging);
    if (!exists) {
      await rename(staging, target);
    } else {
      const names = (await readdir(staging)).sort((a, b) => Number(a === last) - Number(b === last));
      for (const name of names) await rename(join(staging, name), join(target, name));
      await rm(staging, { recursive: true });
      await syncDirectory(target);
    }
    await syncName(target);
    await owned?.release();
  };
  return {
    staging,
    publish: (last) => attempt(flag, () => publish(last)),
    discard: async () => {
      await rm(staging, { recursive: true, force: true });
      await owned?.release();
    },
  };
}

function makeStaging(staging: string, flag: string): Promise<void> {
  return attempt(flag, async () => {
    try {
      // What is built for minutes must not fail at its end.
      await syncName(staging);
      await mkdir(staging, { mode: 0o700 });
    } catch (error) {
      if (!hasCode(error, 'EEXIST')) throw error;
      throw new StartError(
        `${staging} exists: another restore is running or was interrupted; delete it if none is running`,
      );
    }
  });
}

/** False when there is none. What a file system puts into a new volume does not count. */
async function isEmptyDirectory(path: string, flag: string): Promise<boolean> {
  try {
    const names = await readdir(path);
    if (names.every((name) => name === 'lost+found' || ownershipNames.has(name))) return true;
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return false;
    throw notEmpty(path, flag);
  }
  throw notEmpty(path, flag);
}

function notEmpty(path: string, flag: string): StartError {
  return new StartError(`${flag} "${path}" not empty or could not be read`);
}

async function attempt<T>(flag: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action();
  } catch (error) {
    if (error instanceof StartError) throw error;
    throw new StorageError('data-dir', 'write', `${flag}: ${reasonOf(error)}`, {}, error);
  }
}
