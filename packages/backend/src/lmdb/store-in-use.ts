/**
 * Detects whether another process has a store open, through the kernel's locks on lmdb's lock file,
 * which work across containers. lmdb grows that file for more readers only if no other process has
 * it open, so the probe requests more readers and checks the size.
 */
import { stat } from 'node:fs/promises';
import { loadLmdb } from './load-lmdb.ts';
import { slotBytes } from './lock-file.ts';
import { attempt, fileExists, lockSuffix } from './store-files.ts';

/** Declares an export that is missing from lmdb's types. */
declare module 'lmdb' {
  const nativeAddon: {
    readonly Compression: new (options: object) => object;
    readonly Env: new () => {
      open(options: Readonly<Record<string, unknown>>, flags: number, libraryFlags: number): void;
      close(): void;
    };
  };
}

/** MDB_NOSUBDIR: the path is a file, not a directory. */
const noSubdirFlag = 0x4000;

/**
 * Returns whether another process has the store open, or undefined if the lock file is missing, as
 * it is after an online defragmentation. Do not call this for a store that this process has open.
 * The probe reads no data, because lmdb identifies readers by pid, which can collide across
 * containers.
 */
export async function isStoreInUse(path: string): Promise<boolean | undefined> {
  if (!(await fileExists(path))) return false;
  const lockPath = path + lockSuffix;
  if (!(await fileExists(lockPath))) return undefined;
  const before = await attempt('read', lockPath, () => stat(lockPath));
  const { nativeAddon } = await loadLmdb();
  // The JavaScript wrapper would start reading on open.
  const store = new nativeAddon.Env();
  const maxReaders = Math.ceil(before.size / slotBytes) + slotBytes;
  // lmdb rounds the map up to the file's size. By default, it takes the largest map that the file has had.
  store.open({ path, maxReaders, mapSize: 1, keyBytes: Buffer.alloc(8) }, noSubdirFlag, 0);
  store.close();
  const after = await attempt('read', lockPath, () => stat(lockPath));
  return after.size === before.size;
}
