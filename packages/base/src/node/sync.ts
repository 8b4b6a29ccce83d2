/** Syncs files and directories to disk. */
import { fsync } from 'node:fs';
import { open, stat } from 'node:fs/promises';
import { platform } from 'node:os';

/**
 * Syncs an open file by descriptor. FileHandle.sync is not used because Yarn Plug'n'Play replaces
 * file handles with objects that lack it.
 */
export function syncOpen(fd: number): Promise<void> {
  return new Promise((done, fail) => fsync(fd, (error) => (error ? fail(error) : done())));
}

/** Syncs a file's contents or a directory's entries. Rejects with the node:fs error. */
export async function syncPath(path: string): Promise<void> {
  // Windows can only sync files that are open for writing, and persists directory entries itself.
  const isWindows = platform() === 'win32';
  if (isWindows && (await stat(path)).isDirectory()) return;
  const handle = await open(path, isWindows ? 'r+' : 'r');
  try {
    await syncOpen(handle.fd);
  } finally {
    await handle.close();
  }
}
