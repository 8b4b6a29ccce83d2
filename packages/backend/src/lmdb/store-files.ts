/** Files and directories of stores: what is done to them is durable or fails with StorageError. */
import { mkdir, rename, stat, statfs, unlink } from 'node:fs/promises';
import { dirname } from 'node:path';
import { FatalError, StorageError, type StorageVerb } from '@quorate/base';
import { type PinnedDirectory, syncPath as syncNow } from '@quorate/base/node';

/** The directory of the stores. Every operation on a file name runs inside `use`. */
export type StoreDirectory = Pick<PinnedDirectory, 'path' | 'check' | 'use'>;

/** Of lmdb's lock file, behind the name of the store. */
export const lockSuffix = '-lock';

/** Runs `action`; what the disk says to it becomes a StorageError. */
export async function attempt<T>(verb: StorageVerb, path: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action();
  } catch (error) {
    if (error instanceof FatalError) throw error;
    const reason = error instanceof Error ? error.message : String(error);
    throw new StorageError('backend', verb, reason, { path }, error);
  }
}

/** Makes a directory, with its parents, durably. */
export async function makeDirectory(path: string): Promise<void> {
  const topmost = await attempt('open', path, () => mkdir(path, { recursive: true, mode: 0o700 }));
  if (topmost === undefined) return;
  for (let made = path; made.length >= topmost.length; made = dirname(made)) await syncPath(dirname(made));
}

/** Rejects with StorageError when that cannot be said. */
export async function fileExists(path: string): Promise<boolean> {
  return attempt('read', path, async () => {
    try {
      await stat(path);
      return true;
    } catch (error) {
      if (isAbsent(error)) return false;
      throw error;
    }
  });
}

/** Free bytes on the disk with the file at `path`. */
export async function freeBytesBeside(path: string): Promise<number> {
  const { bavail, bsize } = await attempt('read', path, () => statfs(dirname(path)));
  return bavail * bsize;
}

/** With its lock file; fine when absent. */
export async function removeStore(path: string): Promise<void> {
  await removeFile(path);
  await removeFile(path + lockSuffix);
}

/**
 * Gives the store at `from` the name `to`, durably. Lock files do not move: a store must never meet
 * the lock file of another, and a process that has one open keeps it.
 */
export async function renameStore(from: string, to: string): Promise<void> {
  await removeFile(from + lockSuffix);
  await removeFile(to + lockSuffix);
  await attempt('rename', from, () => rename(from, to));
  await syncPath(dirname(to));
}

async function removeFile(path: string): Promise<void> {
  await attempt('remove', path, async () => {
    try {
      await unlink(path);
    } catch (error) {
      if (!isAbsent(error)) throw error;
    }
  });
}

/** Makes the content of a file, or the entries of a directory, durable. */
export function syncPath(path: string): Promise<void> {
  return attempt('sync', path, () => syncNow(path));
}

/** Not by `instanceof`: under Jest, errors of Node's own modules are of another realm. */
function isAbsent(error: unknown): boolean {
  return (error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT';
}
