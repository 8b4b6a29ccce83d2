/**
 * A member's disk in virtual time, on top of MemoryDisk, which loses unsynced writes in a crash.
 * Writes reach the cache first and become durable when the sync completes, so a crash in between
 * can tear them.
 */
import { type Disk, type DiskFile, MemoryDisk, type Random, StorageError, type StorageSubject } from '@quorate/base';
import { pick } from './random.ts';

/** The latency of a file's sync and of any other access, as a share of the disk's sync latency. */
export const latencyShares = { sync: 1, other: 0.25 } as const;

/** The hardware below a disk, whose behavior faults change. */
export interface Device {
  /** Resolves after the latency of `access`. Never settles if the process is dead. */
  wait(access: keyof typeof latencyShares): Promise<void>;
  /** Whether files cannot grow. */
  isFull(): boolean;
  /**
   * Draws whether an operation fails with ENOSPC whatever the free space, as it can under a quota or
   * with delayed allocation. If so, returns the stream from which to draw its partial effect.
   */
  runsOutOfSpace?(isFatal: boolean): Random | undefined;
  /** Returns the free space, if the device has a size. */
  freeBytes?(): number | undefined;
  failsSyncs(): boolean;
}

/** `isFatal` says whether even an embedded member must exit, because no retry would be safe. */
export function injectedError(subject: StorageSubject, code: 'ENOSPC' | 'EIO', isFatal = true): StorageError {
  const cause = Object.assign(new Error(code), { name: isFatal ? 'InjectedError' : 'InjectedFullDisk', code });
  return new StorageError(subject, code === 'EIO' ? 'sync' : 'write', code, {}, cause);
}

/** Whether an injected I/O error caused `error`. One that has crossed a thread keeps only its name. */
export function isInjected(error: unknown, mustBeFatal = false): boolean {
  if (!(error instanceof Error)) return false;
  if (error.name === 'InjectedFullDisk') return !mustBeFatal;
  return error.name === 'InjectedError' || isInjected(error.cause, mustBeFatal);
}

/** Draws the unit in which a power failure tears writes. Most simulated ones fit in one sector. */
export function drawAtomicBytes(random: Random): number {
  return pick(random, [32, 128, 512]);
}

export class SimDisk implements Disk {
  readonly #disk: Disk;
  readonly #device: Device;

  constructor(disk: Disk, device: Device) {
    this.#disk = disk;
    this.#device = device;
  }

  async open(path: string, options: { readonly write: boolean }): Promise<DiskFile> {
    return this.#wrap(await this.#access(() => this.#disk.open(path, options)));
  }

  async create(path: string): Promise<DiskFile> {
    return this.#wrap(await this.#change(() => this.#disk.create(path)));
  }

  exists(path: string): Promise<boolean> {
    return this.#access(() => this.#disk.exists(path));
  }

  list(directory: string): Promise<string[]> {
    return this.#access(() => this.#disk.list(directory));
  }

  freeBytes(): Promise<number> {
    const freeBytes = this.#device.isFull() ? 0 : this.#device.freeBytes?.();
    return freeBytes === undefined ? this.#disk.freeBytes() : Promise.resolve(freeBytes);
  }

  makeDirectory(path: string): Promise<void> {
    return this.#change(() => this.#disk.makeDirectory(path));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#change(() => this.#disk.rename(from, to));
  }

  remove(path: string): Promise<void> {
    return this.#change(() => this.#disk.remove(path));
  }

  syncDirectory(path: string): Promise<void> {
    return this.#change(() => this.#disk.syncDirectory(path), true);
  }

  /** Runs `operation` after the latency of an access. */
  #access<T>(operation: () => Promise<T>): Promise<T> {
    return this.#device.wait('other').then(operation);
  }

  /** Like an access, but for a change of metadata, which can need space. */
  #change<T>(operation: () => Promise<T>, isFatal = false): Promise<T> {
    return this.#access(() => {
      if (this.#device.runsOutOfSpace?.(isFatal) !== undefined) throw injectedError('wal', 'ENOSPC', isFatal);
      return operation();
    });
  }

  #wrap(file: DiskFile): DiskFile {
    const device = this.#device;
    // A full disk still overwrites allocated space, so a write can succeed in part.
    const write = async (position: number, bytes: Uint8Array): Promise<void> => {
      const fitting = device.isFull()
        ? Math.max(0, (await file.size()) - position)
        : (device.runsOutOfSpace?.(false)?.below(Math.max(1, bytes.length)) ?? bytes.length);
      if (fitting >= bytes.length) return file.write(position, bytes);
      if (fitting > 0) await file.write(position, bytes.subarray(0, fitting));
      throw injectedError('wal', 'ENOSPC', false);
    };
    const sync = async (): Promise<void> => {
      await device.wait('sync');
      if (device.failsSyncs()) throw injectedError('wal', 'EIO');
      const random = device.runsOutOfSpace?.(false);
      if (random === undefined) return file.sync();
      MemoryDisk.discardUnsynced(file, random);
      throw injectedError('wal', 'ENOSPC', false);
    };
    return {
      path: file.path,
      read: (position, length, target) => this.#access(() => file.read(position, length, target)),
      write: (position, bytes) => this.#access(() => write(position, bytes)),
      async writeAndSync(position, chunks) {
        // Cached now and durable later: a power loss in between may keep any part of the write.
        let at = position;
        for (const chunk of chunks) {
          await write(at, chunk);
          at += chunk.length;
        }
        await sync();
      },
      sync,
      truncate: (sizeBytes) => this.#change(() => file.truncate(sizeBytes)),
      size: () => this.#access(() => file.size()),
      close: () => file.close(),
    };
  }
}
