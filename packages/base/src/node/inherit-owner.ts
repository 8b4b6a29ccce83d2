/** Keeps a directory usable by its owner when root runs a script or a command on it. */
import { lchownSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import nodeProcess from 'node:process';

/**
 * Gives a file or directory that root has created to the owner of the directory that contains it.
 * Call it right after the creation, because the process may never close the store. Does nothing
 * unless running as root.
 */
export function inheritOwner(path: string): void {
  if (nodeProcess.geteuid?.() !== 0) return;
  try {
    const { uid, gid } = statSync(dirname(path));
    if (uid !== 0) lchownSync(path, uid, gid);
  } catch {
    // Root can use the file anyway, and some containers and file systems forbid the change.
  }
}
