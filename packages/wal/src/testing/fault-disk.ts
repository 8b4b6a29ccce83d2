/**
 * An in-memory disk on which any operation can be observed, delayed, failed or interrupted by a
 * power failure. As on a real disk, a write goes to the cache and is synced separately, so the
 * power can fail in between.
 */
import { type Disk, type DiskFile, MemoryDisk, type Random } from '@quorate/base';

/** A disk operation. `bytes` is set for writes. */
export interface Operation {
  readonly kind:
    | 'open'
    | 'create'
    | 'list'
    | 'makeDirectory'
    | 'rename'
    | 'remove'
    | 'syncDirectory'
    | 'read'
    | 'write'
    | 'sync'
    | 'truncate'
    | 'close';
  readonly path: string;
  readonly position?: number;
  readonly bytes?: number;
}

/** Thrown by every operation after a power failure. */
export class PowerFailure extends Error {
  constructor() {
    super('simulated power failure');
    this.name = 'PowerFailure';
  }
}

/** ENOSPC, for {@link FaultDisk.before} to throw. A write then succeeds in part, and a sync discards dirty sectors. */
export class NoSpace extends Error {
  readonly code = 'ENOSPC';
  /** Draws that partial effect. */
  readonly random: Random;

  constructor(random: Random) {
    super('ENOSPC: no space left on device');
    this.random = random;
  }
}

export class FaultDisk implements Disk {
  readonly memory: MemoryDisk;
  /** Hook called and awaited before each operation. If it throws, the operation fails. */
  before: (operation: Operation, nth: number) => Promise<void> | void = () => {};
  #count = 0;
  /** Files that are open. */
  readonly #files = new Set<FaultFile>();

  constructor(memory: MemoryDisk = new MemoryDisk()) {
    this.memory = memory;
  }

  /** Number of operations so far. */
  get count(): number {
    return this.#count;
  }

  /** Names of the files that are open. */
  get openFiles(): string[] {
    return [...this.#files].map(({ name }) => name);
  }

  /**
   * Fails the power at the `nth` operation from now. With `reachesCache`, that operation still
   * reaches the cache, unless it is a sync: partial syncs are modeled by the crash itself.
   */
  failPowerAt(nth: number, reachesCache: boolean): void {
    const last = this.#count + nth;
    this.before = ({ kind }, at) => {
      const isLastChance = at === last && reachesCache && kind !== 'sync' && kind !== 'syncDirectory';
      if (at >= last && !isLastChance) throw new PowerFailure();
    };
  }

  /**
   * Simulates killing the process, so that all further operations fail. The next process needs a
   * new FaultDisk.
   */
  kill(): void {
    this.before = () => {
      throw new PowerFailure();
    };
  }

  async open(path: string, options: { readonly write: boolean }): Promise<DiskFile> {
    await this.ask({ kind: 'open', path });
    return this.#wrap(await this.memory.open(path, options));
  }

  async create(path: string): Promise<DiskFile> {
    await this.ask({ kind: 'create', path });
    return this.#wrap(await this.memory.create(path));
  }

  exists(path: string): Promise<boolean> {
    return this.memory.exists(path);
  }

  async list(directory: string): Promise<string[]> {
    await this.ask({ kind: 'list', path: directory });
    return this.memory.list(directory);
  }

  freeBytes(): Promise<number> {
    return this.memory.freeBytes();
  }

  async makeDirectory(path: string): Promise<void> {
    await this.ask({ kind: 'makeDirectory', path });
    await this.memory.makeDirectory(path);
  }

  async rename(from: string, to: string): Promise<void> {
    await this.ask({ kind: 'rename', path: to });
    await this.memory.rename(from, to);
    for (const file of this.#files) if (file.name === from) file.name = to;
  }

  async remove(path: string): Promise<void> {
    await this.ask({ kind: 'remove', path });
    await this.memory.remove(path);
  }

  async syncDirectory(path: string): Promise<void> {
    await this.ask({ kind: 'syncDirectory', path });
    await this.memory.syncDirectory(path);
  }

  /** Counts an operation and runs the {@link before} hook. */
  async ask(operation: Operation): Promise<void> {
    this.#count++;
    await this.before(operation, this.#count);
  }

  /** A file counts as closed even when closing it fails, as with close(2). */
  closed(file: FaultFile): void {
    if (!this.#files.delete(file)) throw new Error(`closed twice: ${file.name}`);
  }

  #wrap(file: DiskFile): FaultFile {
    const wrapped = new FaultFile(this, file);
    this.#files.add(wrapped);
    return wrapped;
  }
}

class FaultFile implements DiskFile {
  readonly path: string;
  /** The file's current path, which follows renames and is used to report operations. */
  name: string;
  readonly #disk: FaultDisk;
  readonly #file: DiskFile;

  constructor(disk: FaultDisk, file: DiskFile) {
    this.path = file.path;
    this.name = file.path;
    this.#disk = disk;
    this.#file = file;
  }

  async read(position: number, length: number, target?: Buffer): Promise<Buffer> {
    await this.#disk.ask({ kind: 'read', path: this.name, position });
    return this.#file.read(position, length, target);
  }

  async write(position: number, bytes: Uint8Array): Promise<void> {
    try {
      await this.#disk.ask({ kind: 'write', path: this.name, position, bytes: bytes.length });
    } catch (error) {
      if (error instanceof NoSpace)
        await this.#file.write(position, bytes.subarray(0, error.random.below(bytes.length)));
      throw error;
    }
    await this.#file.write(position, bytes);
  }

  async writeAndSync(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    await this.write(position, Buffer.concat(chunks));
    await this.sync();
  }

  async sync(): Promise<void> {
    try {
      await this.#disk.ask({ kind: 'sync', path: this.name });
    } catch (error) {
      if (error instanceof NoSpace) MemoryDisk.discardUnsynced(this.#file, error.random);
      throw error;
    }
    await this.#file.sync();
  }

  async truncate(sizeBytes: number): Promise<void> {
    await this.#disk.ask({ kind: 'truncate', path: this.name });
    await this.#file.truncate(sizeBytes);
  }

  size(): Promise<number> {
    return this.#file.size();
  }

  async close(): Promise<void> {
    this.#disk.closed(this);
    await this.#disk.ask({ kind: 'close', path: this.name });
    await this.#file.close();
  }
}
