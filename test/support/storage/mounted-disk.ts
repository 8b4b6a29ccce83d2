/**
 * Mounts a real file system on a {@link VolatileDisk} in this process. The disk sees every write
 * and flush from the kernel, so it knows exactly what a power failure can lose. Requires root, FUSE
 * and loop devices.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import {
  accessSync,
  closeSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Random } from '@quorate/base';
import { type Needs, needs, optional } from '@quorate/base/testing';
import { rootMode, serveFuseFile } from './fuse-file.ts';
import { VolatileDisk } from './volatile-disk.ts';

/**
 * Mounts $1 from file descriptor 3, and the file system in it at $2 with the options $3, until standard
 * input closes. That also happens if the test dies, so no mount is leaked. Descriptor 3 is closed
 * immediately, because the kernel aborts an unserved FUSE connection only when no process has it open.
 *
 * The unmount is forced, because tests in their own mount namespaces hold copies of all mounts
 * until they finish.
 */
const mountScript = `
trap 'umount -l "$2" 2>/dev/null; umount -fl "$1"' EXIT
mount -i -t fuse -o fd=3,rootmode=${rootMode},user_id=0,group_id=0 volatile-disk "$1" || exit
exec 3>&-
echo attached
mount -o "$3" "$1" "$2" && echo mounted && cat`;

/** Returns test options that skip a test unless the host can mount such a disk. */
export function needsMounts(fileSystem: FileSystem = 'ext4'): Needs {
  const canMount = process.getuid?.() === 0 && hasDevices();
  return { ...optional('root, /dev/fuse and /dev/loop-control', canMount), ...needs(`mkfs.${fileSystem}`) };
}

function hasDevices(): boolean {
  try {
    for (const device of ['/dev/fuse', '/dev/loop-control']) accessSync(device);
    return true;
  } catch {
    return false;
  }
}

export type FileSystem = 'ext4' | 'xfs';

/**
 * Minimum size of each file system. The ext4 options disable lazy initialization, which would write
 * in the background.
 */
const formats = {
  ext4: { megabytes: 128, options: ['-q', '-F', '-m', '0', '-E', 'lazy_itable_init=0,lazy_journal_init=0'] },
  xfs: { megabytes: 300, options: ['-q'] },
} as const;

/** XFS rejects a UUID that is still mounted, as in another mount namespace's copy from before a power failure. */
const mountOptions: Readonly<Record<FileSystem, string>> = { ext4: 'loop', xfs: 'loop,nouuid' };

/** Creates a disk with an empty file system. */
export function formatDisk(random: Random, fileSystem: FileSystem): VolatileDisk {
  const directory = mkdtempSync(join(tmpdir(), 'kvd-disk-'));
  try {
    const image = join(directory, 'image');
    writeFileSync(image, '');
    truncateSync(image, formats[fileSystem].megabytes * 1024 * 1024);
    execFileSync(`mkfs.${fileSystem}`, [...formats[fileSystem].options, image], { stdio: 'pipe' });
    return new VolatileDisk(readFileSync(image), random);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** A mounted {@link VolatileDisk}. */
export class MountedDisk {
  readonly #holder: ChildProcess;
  readonly #served: Promise<void>;

  private constructor(holder: ChildProcess, served: Promise<void>) {
    this.#holder = holder;
    this.#served = served;
  }

  /**
   * Mounts the file system on `disk` at `path`. `file` is an empty file that serves as the FUSE
   * mount point.
   */
  static async mount(
    disk: VolatileDisk,
    fileSystem: FileSystem,
    paths: { readonly file: string; readonly path: string },
  ): Promise<MountedDisk> {
    const device = openSync('/dev/fuse', 'r+');
    const holder = spawn('bash', ['-c', mountScript, 'mount', paths.file, paths.path, mountOptions[fileSystem]], {
      stdio: ['pipe', 'pipe', 'inherit', device],
      // Detached, so that it survives a kill of the test's process group and can clean up.
      detached: true,
    });
    const steps = createInterface(holder.stdout!)[Symbol.asyncIterator]();
    // The device cannot be read until it is attached.
    const isAttached = !(await steps.next()).done;
    const served = (isAttached ? serveFuseFile(device, disk) : Promise.resolve()).finally(() => closeSync(device));
    const isMounted = !(await steps.next()).done;
    if (!isMounted) {
      await served;
      throw new Error(`cannot mount ${paths.path}`);
    }
    return new MountedDisk(holder, served);
  }

  /** Unmounts the disk and waits for the kernel to release it. Unsynced data may be lost. */
  async unmount(): Promise<void> {
    this.#holder.stdin!.end();
    await this.#served;
  }
}
