/** Durable operations on store files and directories. Failures reject with StorageError. */
import { mkdir, rename, stat, unlink } from 'node:fs/promises';
import { dirname } from 'node:path';
import { FatalError, StorageError, type StorageVerb } from '@quorate/base';
import { type PinnedDirectory, readDiskCapacity, syncPath as syncNow } from '@quorate/base/node';

/** The directory of the stores. Every operation on a path must run inside `use`. */
export type StoreDirectory = Pick<PinnedDirectory, 'path' | 'check' | 'use'>;

/** Suffix of lmdb's lock file. */
export const lockSuffix = '-lock';

/** Runs `action` and converts file system errors to StorageError. */
export async function attempt<T>(verb: StorageVerb, path: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action();
  } catch (error) {
    if (error instanceof FatalError) throw error;
    const reason = error instanceof Error ? error.message : String(error);
    throw new StorageError('backend', verb, reason, { path }, error);
  }
}

/** Durably creates a directory and its parents. */
export async function makeDirectory(path: string): Promise<void> {
  const topmost = await attempt('open', path, () => mkdir(path, { recursive: true, mode: 0o700 }));
  if (topmost === undefined) return;
  for (let made = path; made.length >= topmost.length; made = dirname(made)) await syncPath(dirname(made));
}

/** Returns whether a file exists. Rejects with StorageError if that cannot be determined. */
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

/** Returns the free space on the disk that holds the file at `path`, or Infinity if it is unknown. */
export async function freeBytesAt(path: string): Promise<number> {
  const capacity = await attempt('read', path, () => readDiskCapacity(dirname(path)));
  return capacity?.writableBytes ?? Number.POSITIVE_INFINITY;
}

/** Removes a store and its lock file, if they exist. */
export async function removeStore(path: string): Promise<void> {
  await removeFile(path);
  await removeFile(path + lockSuffix);
}

/**
 * Durably renames a store. Both lock files are deleted instead of moved, because a store must never
 * use another store's lock file. A process that has one open keeps it.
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

/** Makes a file's contents or a directory's entries durable. */
export function syncPath(path: string): Promise<void> {
  return attempt('sync', path, () => syncNow(path));
}

/** Avoids `instanceof`, because under Jest, errors from Node.js core come from another realm. */
function isAbsent(error: unknown): boolean {
  return (error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT';
}
