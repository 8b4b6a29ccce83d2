/** Reads the size and the free space of a file system. No other code interprets the numbers of statfs(2). */
import { readFileSync, type Stats, type StatsFs } from 'node:fs';
import { lstat, readdir, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import nodeProcess from 'node:process';

export interface DiskCapacity {
  readonly sizeBytes: number;
  /** The free space that `df` reports, which any user can write. */
  readonly freeBytes: number;
  /** The space that this process can write in the directory. It is at least `freeBytes`. */
  readonly writableBytes: number;
}

/** The system calls of a measurement. */
export interface CapacityCalls {
  /** Older releases of Node.js omit `frsize`. */
  statfs(
    path: string,
  ): Promise<Pick<StatsFs, 'bavail' | 'bfree' | 'blocks' | 'bsize' | 'type'> & { readonly frsize?: number }>;
  readdir(path: string): Promise<string[]>;
  lstat(path: string): Promise<Pick<Stats, 'blocks' | 'size'>>;
}

/** The statfs(2) types of ext4, which reserves blocks for root, and of overlayfs, which usually runs on it. */
const rootReserveTypes = [0xef53, 0x794c7630];
/** The free blocks that ext4 withholds even from root. */
const ext4OwnBlocks = 4096;
const xfsType = 0x58465342;
/** The unit of `blocks` in stat(2). */
const statBlockBytes = 512;

let uidMap: string | undefined;

/** Measures the disk that holds `directory`. Resolves with undefined if it reports no size, as some FUSE file systems do. */
export async function readDiskCapacity(
  directory: string,
  calls: CapacityCalls = { statfs, readdir, lstat },
): Promise<DiskCapacity | undefined> {
  const { bavail, bfree, blocks, bsize, frsize, type } = await calls.statfs(directory);
  // Blocks are counted in `frsize`. `bsize` is the preferred size of a write, which is 256 times that on virtiofs.
  const blockBytes = frsize || bsize;
  if (blocks * blockBytes === 0) return undefined;
  const hasRootReserve = rootReserveTypes.includes(type) && nodeProcess.geteuid?.() === 0 && mapsHostRoot(readUidMap());
  const writableBlocks = Math.max(bavail, hasRootReserve ? bfree - ext4OwnBlocks : 0);
  const preallocatedBytes = type === xfsType ? await preallocatedBytesIn(directory, calls) : 0;
  return {
    sizeBytes: blocks * blockBytes,
    freeBytes: bavail * blockBytes,
    writableBytes: writableBlocks * blockBytes + preallocatedBytes,
  };
}

/** Returns whether root in a user namespace is also the host's root, which it is not in a rootless container. */
export function mapsHostRoot(map: string): boolean {
  return /^\s*0\s+0\s/m.test(map);
}

function readUidMap(): string {
  try {
    uidMap ??= readFileSync('/proc/self/uid_map', 'utf8');
  } catch {
    // The system has no user namespaces.
    uidMap = '0 0 1';
  }
  return uidMap;
}

/**
 * Returns the space that XFS has allocated beyond the end of a directory's files, which can double a
 * growing file. statfs counts it as used, but XFS releases it to any write that would otherwise fail.
 */
async function preallocatedBytesIn(directory: string, calls: CapacityCalls): Promise<number> {
  // A file may have been removed since the listing.
  const statOf = (name: string) => calls.lstat(join(directory, name)).catch(() => undefined);
  const files = await Promise.all((await calls.readdir(directory)).map(statOf));
  return files.reduce((sum, file) => sum + (file ? Math.max(file.blocks * statBlockBytes - file.size, 0) : 0), 0);
}
