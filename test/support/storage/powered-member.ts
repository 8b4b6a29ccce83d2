/**
 * A kvd on a host that can lose power. Its data directory is on a {@link VolatileDisk}. After a
 * power failure every I/O request fails, which terminates the process, and the next process starts
 * from the data that survived.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import type { Random } from '@quorate/base';
import { runKvctl } from '../cli/kvctl.ts';
import type { KvdProcess } from '../servers/kvd-process.ts';
import { type FileSystem, formatDisk, MountedDisk } from './mounted-disk.ts';
import type { VolatileDisk } from './volatile-disk.ts';

export class PoweredMember {
  readonly member: KvdProcess;
  readonly disk: VolatileDisk;
  readonly #fileSystem: FileSystem;
  readonly #file: string;
  #mounted: MountedDisk | undefined;

  /** The parent of the member's data directory must exist. */
  constructor(member: KvdProcess, random: Random, fileSystem: FileSystem = 'ext4') {
    this.member = member;
    this.disk = formatDisk(random, fileSystem);
    this.#fileSystem = fileSystem;
    this.#file = `${member.options.directory}.disk`;
    mkdirSync(member.options.directory);
    writeFileSync(this.#file, '');
  }

  /** Mounts the disk without starting the process. */
  async powerOn(): Promise<void> {
    this.disk.powerOn();
    const paths = { file: this.#file, path: this.member.options.directory };
    this.#mounted = await MountedDisk.mount(this.disk, this.#fileSystem, paths);
  }

  /** Mounts the disk and starts the process. */
  async start(): Promise<void> {
    await this.powerOn();
    this.member.start();
  }

  /**
   * Cuts the power at the `count`-th write or flush from now. Resolves with the exit code or signal
   * once the process has exited.
   */
  async failAfter(count: number): Promise<number | string> {
    await this.disk.failAfter(count);
    // The process must exit on its own because of the I/O errors.
    const ended = await this.member.exited();
    await this.#unmount();
    return ended;
  }

  /** Cuts the power immediately. */
  async fail(): Promise<void> {
    this.disk.fail();
    await this.close();
  }

  /**
   * Returns the problems that `kvctl verify` reports, or an empty string if the files are intact.
   */
  async verify(): Promise<string> {
    // Use a child process, because this process serves the disk.
    const { code, stdout, stderr } = await runKvctl(['verify', '--data-dir', this.member.options.directory]);
    return code === 0 ? '' : `${stdout}${stderr}`;
  }

  async close(): Promise<void> {
    await this.member.kill('SIGKILL');
    await this.#unmount();
  }

  async #unmount(): Promise<void> {
    await this.#mounted?.unmount();
    this.#mounted = undefined;
  }
}
