/** Replaces or deletes a program's file, and keeps its owner, its mode and the links to it. */
import { constants } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { inheritOwner } from '@quorate/base/node';
import type { OperatingSystem } from '../guard/operating-system.ts';

type FileSystem = OperatingSystem['fs'];

/** The limit of Linux. */
const linksMax = 40;

/**
 * Deletes the file if `bytes` is undefined. The write is not atomic, so the program must not be
 * running. Throws the error of node:fs.
 */
export function restoreFile(fs: FileSystem, path: string, bytes: Buffer | undefined): void {
  const target = targetOf(fs, path);
  const old = fs.statSync(target, { throwIfNoEntry: false });
  if (old !== undefined && bytes !== undefined && overwrite(fs, target, bytes)) return;
  if (old !== undefined) fs.rmSync(target);
  if (bytes === undefined) return;
  fs.writeFileSync(target, bytes, { flag: 'wx', mode: old?.mode ?? 0o600 });
  inheritOwner(target);
}

/** Follows symbolic links, also to a file that does not exist yet. */
function targetOf(fs: FileSystem, path: string): string {
  let target = path;
  for (let count = 0; count < linksMax; count++) {
    const link = fs.lstatSync(target, { throwIfNoEntry: false });
    if (link?.isSymbolicLink() !== true) break;
    const next = resolve(fs.realpathSync(dirname(target)), fs.readlinkSync(target));
    const { uid } = fs.statSync(next, { throwIfNoEntry: false }) ?? fs.statSync(dirname(next));
    // Otherwise an unprivileged program could make root overwrite any file.
    if (![0, uid, process.geteuid?.()].includes(link.uid))
      throw new Error(`${target} links to a file of another user: give the link to that user or to root`);
    target = next;
  }
  return target;
}

/** Returns false for a read-only file, which a program can still update by rename. */
function overwrite(fs: FileSystem, path: string, bytes: Buffer): boolean {
  // Node.js accepts numeric flags here. With O_CREAT, Linux denies even root the files of others in /tmp.
  const flag = (constants.O_WRONLY | constants.O_TRUNC | constants.O_NOFOLLOW) as unknown as string;
  try {
    fs.writeFileSync(path, bytes, { flag });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EACCES') return false;
    throw error;
  }
}
