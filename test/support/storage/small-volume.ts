/** Mounts a small, real file system, which this process can fill as another program would. Requires root. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, mkdtemp, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { runCommand } from '../cli/kvctl.ts';
import { quickDirectory } from '../quick-directory.ts';

/** Shell commands that mount an empty file system at `$0/volume`. XFS needs at least 300 MiB. */
const mountCommands = {
  ext4: 'truncate -s 128M "$0/image" && mkfs.ext4 -q -b 4096 -m 0 "$0/image" && mount -o loop "$0/image" "$0/volume"',
  xfs: 'truncate -s 300M "$0/image" && mkfs.xfs -q "$0/image" && mount -o loop "$0/image" "$0/volume"',
  tmpfs: 'mount -t tmpfs -o size=96m tmpfs "$0/volume"',
} as const;

export type VolumeType = keyof typeof mountCommands;

/** The free space that a fill takes with appends, because a file system cannot allocate all that it reports. */
const appendedBytes = 256 * 1024;

export class SmallVolume {
  readonly path: string;
  readonly #holder: ChildProcess;
  readonly #unmounted: Promise<unknown>;

  private constructor(path: string, holder: ChildProcess) {
    this.path = path;
    this.#holder = holder;
    this.#unmounted = once(holder, 'close');
  }

  /** A detached process holds the mount until its standard input closes, so a test that dies leaks none. */
  static async mount(type: VolumeType): Promise<SmallVolume> {
    const directory = await mkdtemp(join(quickDirectory(), 'quorate-volume-'));
    const script = `trap 'umount -l "$0/volume"; rm -r "$0"' EXIT
      mkdir "$0/volume" && ${mountCommands[type]} && echo mounted && cat`;
    const holder = spawn('bash', ['-c', script, directory], { stdio: ['pipe', 'pipe', 'inherit'], detached: true });
    const volume = new SmallVolume(join(directory, 'volume'), holder);
    const { done } = await createInterface(holder.stdout)[Symbol.asyncIterator]().next();
    if (done) throw new Error(`cannot mount ${type} at ${volume.path}`);
    return volume;
  }

  /** Takes all free space. Call it again to take what has been released since. */
  async fill(): Promise<void> {
    const { bavail, bsize } = await statfs(this.path);
    const file = join(this.path, 'filler');
    const bytes = bavail * bsize - appendedBytes;
    // The allocation fails if the store has just taken some of that space, and the appends then take the rest.
    if (bytes > 0)
      await runCommand('sh', ['-c', 'fallocate -o "$(stat -c %s "$0" || echo 0)" -l "$1" "$0"', file, `${bytes}`]);
    for (const chunkBytes of [appendedBytes, bsize]) {
      try {
        for (;;) await appendFile(file, Buffer.alloc(chunkBytes));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
      }
    }
  }

  free(): Promise<void> {
    return rm(join(this.path, 'filler'));
  }

  /** Evicts the clean pages of all files, so that data which a failed sync has discarded is no longer readable. */
  async dropCache(): Promise<void> {
    const evict = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none'];
    const { code, stderr } = await runCommand('find', [this.path, '-type', 'f', '-exec', ...evict, ';']);
    if (code !== 0) throw new Error(`cannot drop the cache of ${this.path}: ${stderr}`);
  }

  async unmount(): Promise<void> {
    this.#holder.stdin!.end();
    await this.#unmounted;
  }
}
