/** Builds a new directory in a staging location, and publishes it only when it is complete. */

import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { isMacMetadata, StorageError } from '@quorate/base';
import { inheritOwner, nodeClock } from '@quorate/base/node';
import {
  acquireExistingDataDir,
  chownTree,
  hasCode,
  makeDirectory,
  ownershipNames,
  reasonOf,
  refuseUnexpanded,
  syncDirectory,
  syncName,
} from '@quorate/runtime';
import { StartError } from '@quorate/server';

/** Name of the staging directory inside the target, or its suffix next to the target. */
const stagingName = 'restoring';

/** A directory under construction. */
export interface StagedDirectory {
  /** The empty directory to build in, with mode 0700. */
  readonly staging: string;
  /**
   * Durably moves the contents to the target. A new target takes a single rename. An existing one
   * may be a mount point, so its entries are renamed one by one, ending with `last`.
   */
  publish(last?: string): Promise<void>;
  /** Removes the staging directory. */
  discard(): Promise<void>;
}

/**
 * Stages a directory for `path`, which must be absent or empty. `flag` names it in error messages.
 * Rejects with StartError, without changing anything, if it is not empty or another restore is
 * running or crashed there, and with StorageError if another process has locked it. An existing
 * directory stays locked until publish or discard, and the new files are given to its owner. Root
 * gives a new directory to the owner of its parent.
 */
export async function stageDirectory(path: string, flag: string): Promise<StagedDirectory> {
  const target = resolve(path);
  const exists = await isEmptyDirectory(path, flag);
  const owned = exists ? await acquireExistingDataDir(target, nodeClock) : undefined;
  const staging = exists ? join(target, stagingName) : `${target}.${stagingName}`;
  try {
    // Check again under the lock: another process may have just released the directory.
    if (exists) await isEmptyDirectory(path, flag);
    await attempt(flag, async () => {
      refuseUnexpanded(target);
      await makeDirectory(dirname(staging), inheritOwner);
    });
    await makeStaging(staging, flag);
  } catch (error) {
    await owned?.release();
    throw error;
  }
  let isPublished = false;
  const publish = async (last?: string): Promise<void> => {
    owned?.pinned.check();
    if (!exists) inheritOwner(staging);
    await chownTree(await stat(exists ? target : staging), staging);
    await syncDirectory(staging);
    if (!exists) {
      await rename(staging, target);
    } else {
      const names = (await entriesOf(staging)).sort((a, b) => Number(a === last) - Number(b === last));
      for (const name of names) await rename(join(staging, name), join(target, name));
      await rm(staging, { recursive: true });
      await syncDirectory(target);
    }
    await syncName(target);
    isPublished = true;
    await owned?.release();
  };
  return {
    staging,
    publish: (last) => attempt(flag, () => publish(last)),
    discard: async () => {
      if (isPublished) return;
      const remove = (directory: string): Promise<void> => rm(directory, { recursive: true, force: true });
      if (owned === undefined) return remove(staging);
      try {
        // The path may now name another directory, which must not be touched.
        await owned.pinned.useWhereverItIs((root) => remove(join(root, stagingName)));
      } finally {
        await owned.release();
      }
    },
  };
}

function makeStaging(staging: string, flag: string): Promise<void> {
  return attempt(flag, async () => {
    try {
      // Fail now, not after minutes of work, if the file system cannot sync directories.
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

/** Returns false if `path` does not exist, and throws if it is not empty. Ignores `lost+found`. */
async function isEmptyDirectory(path: string, flag: string): Promise<boolean> {
  try {
    const names = await entriesOf(path);
    if (names.every((name) => name === 'lost+found' || ownershipNames.has(name))) return true;
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return false;
    throw notEmpty(path, flag);
  }
  throw notEmpty(path, flag);
}

/** Omits metadata files, which macOS renames together with the files that they describe. */
async function entriesOf(directory: string): Promise<string[]> {
  return (await readdir(directory)).filter((name) => !isMacMetadata(name));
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
