/**
 * A member's disk in virtual time, on top of MemoryDisk, which loses unsynced writes in a crash.
 * Writes reach the cache first and become durable when the sync completes, so a crash in between
 * can tear them.
 */
import type { Disk, DiskFile, MemoryDisk } from '@quorate/base';
import type { SimProcess } from './process.ts';

export class SimDisk implements Disk {
  readonly #disk: MemoryDisk;
  readonly #process: SimProcess;
  readonly #delayMs: () => number;

  constructor(disk: MemoryDisk, process: SimProcess, delayMs: () => number) {
    this.#disk = disk;
    this.#process = process;
    this.#delayMs = delayMs;
  }

  async open(path: string, options: { readonly write: boolean }): Promise<DiskFile> {
    await this.#wait();
    return this.#wrap(await this.#disk.open(path, options));
  }

  async create(path: string): Promise<DiskFile> {
    await this.#wait();
    return this.#wrap(await this.#disk.create(path));
  }

  async exists(path: string): Promise<boolean> {
    await this.#wait();
    return this.#disk.exists(path);
  }

  async list(directory: string): Promise<string[]> {
    await this.#wait();
    return this.#disk.list(directory);
  }

  freeBytes(): Promise<number> {
    return this.#disk.freeBytes();
  }

  async makeDirectory(path: string): Promise<void> {
    await this.#wait();
    await this.#disk.makeDirectory(path);
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#wait();
    await this.#disk.rename(from, to);
  }

  async remove(path: string): Promise<void> {
    await this.#wait();
    await this.#disk.remove(path);
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#wait();
    await this.#disk.syncDirectory(path);
  }

  /** Waits for the disk latency. Never settles if the process is dead. */
  #wait(): Promise<void> {
    return this.#process.later(this.#delayMs() / 4, () => undefined);
  }

  #wrap(file: DiskFile): DiskFile {
    const wait = (): Promise<void> => this.#wait();
    const slow = (): Promise<void> => this.#process.later(this.#delayMs(), () => undefined);
    return {
      path: file.path,
      async read(position, length, target) {
        await wait();
        return file.read(position, length, target);
      },
      async write(position, bytes) {
        await wait();
        await file.write(position, bytes);
      },
      async writeAndSync(position, chunks) {
        // Cached now and durable later: a power loss in between may keep any part of the write.
        let at = position;
        for (const chunk of chunks) {
          await file.write(at, chunk);
          at += chunk.length;
        }
        await slow();
        await file.sync();
      },
      async sync() {
        await slow();
        await file.sync();
      },
      async truncate(sizeBytes) {
        await wait();
        await file.truncate(sizeBytes);
      },
      async size() {
        await wait();
        return file.size();
      },
      async close() {
        await file.close();
      },
    };
  }
}
