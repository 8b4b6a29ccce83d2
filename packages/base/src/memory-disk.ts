/**
 * An in-memory disk for the simulator and tests that models power failures. Unsynced writes may be
 * lost sector by sector, and creations, renames and removals may be lost unless their directory was
 * synced. A rename is kept or lost as a whole.
 * Operations complete immediately; the caller adds any latency.
 */
import { invariant } from './assert.ts';
import type { Disk, DiskFile } from './disk.ts';
import { StorageError } from './errors.ts';
import type { Random } from './random.ts';

/** The unit of atomic writes. */
const sectorBytes = 512;

/** A growable byte buffer with amortized reallocation. */
class Content {
  #buffer: Buffer;
  #sizeBytes: number;

  constructor(bytes: Buffer = Buffer.alloc(0)) {
    this.#buffer = bytes;
    this.#sizeBytes = bytes.length;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Returns a view that is valid until the next modification. */
  view(start: number = 0, end: number = this.#sizeBytes): Buffer {
    return this.#buffer.subarray(start, Math.min(end, this.#sizeBytes));
  }

  copy(): Buffer {
    return Buffer.from(this.view());
  }

  /** Changes the size. Added bytes are zero. */
  resize(sizeBytes: number): void {
    if (sizeBytes > this.#buffer.length) {
      const buffer = Buffer.alloc(Math.max(sizeBytes, 2 * this.#buffer.length));
      this.view().copy(buffer);
      this.#buffer = buffer;
    }
    this.#buffer.fill(0, sizeBytes, Math.max(sizeBytes, this.#sizeBytes));
    this.#sizeBytes = sizeBytes;
  }

  set(position: number, bytes: Uint8Array): void {
    this.#buffer.set(bytes, position);
  }
}

/** A file's contents, both as reads see them and as they are stored durably. */
interface Inode {
  readonly cached: Content;
  readonly durable: Content;
  /** Indexes of the sectors written since the last sync. */
  readonly dirty: Set<number>;
}

export class MemoryDisk implements Disk {
  /** Directory entries as running processes see them. */
  #names = new Map<string, Inode>();
  /** Directory entries that are guaranteed to survive a power failure. */
  readonly #durableNames = new Map<string, Inode>();
  /** The old and the new path of each unsynced rename. Both become durable together. */
  readonly #renames = new Set<readonly [from: string, to: string]>();
  readonly #directories = new Set<string>();

  open(path: string, options: { readonly write: boolean }): Promise<DiskFile> {
    const inode = this.#names.get(path);
    if (inode === undefined) return Promise.reject(new StorageError('wal', 'open', 'no such file', { path }));
    return Promise.resolve(new MemoryFile(path, inode, options.write));
  }

  create(path: string): Promise<DiskFile> {
    if (this.#names.has(path)) return Promise.reject(new StorageError('wal', 'open', 'file exists', { path }));
    const inode: Inode = { cached: new Content(), durable: new Content(), dirty: new Set() };
    this.#names.set(path, inode);
    return Promise.resolve(new MemoryFile(path, inode, true));
  }

  exists(path: string): Promise<boolean> {
    return Promise.resolve(this.#names.has(path) || this.#directories.has(path));
  }

  list(directory: string): Promise<string[]> {
    const prefix = directory === '' ? '' : `${directory}/`;
    const names = [...this.#names.keys()]
      .filter((path) => path.startsWith(prefix))
      .map((path) => path.slice(prefix.length).split('/')[0]!);
    return Promise.resolve([...new Set(names)].sort());
  }

  freeBytes(): Promise<number> {
    return Promise.resolve(Number.POSITIVE_INFINITY);
  }

  makeDirectory(path: string): Promise<void> {
    this.#directories.add(path);
    return Promise.resolve();
  }

  rename(from: string, to: string): Promise<void> {
    const inode = this.#names.get(from);
    if (inode === undefined) return Promise.reject(new StorageError('wal', 'rename', 'no such file', { from }));
    this.#names.delete(from);
    this.#names.set(to, inode);
    this.#renames.add([from, to]);
    return Promise.resolve();
  }

  remove(path: string): Promise<void> {
    this.#names.delete(path);
    return Promise.resolve();
  }

  syncDirectory(path: string): Promise<void> {
    const paths = new Set([...this.#names.keys(), ...this.#durableNames.keys(), ...[...this.#renames].flat()]);
    const directory = path === '.' ? '' : path;
    for (const file of paths) if (parentOf(file) === directory) this.#settleName(file);
    return Promise.resolve();
  }

  /**
   * Simulates a power failure. Each unsynced sector and each unsynced directory change is randomly
   * kept or lost. Existing file handles become invalid. `atomicBytes` splits sectors into smaller
   * units, so that short writes tear as often as realistic ones do.
   */
  crash(random: Random, atomicBytes: number = sectorBytes): void {
    invariant(sectorBytes % atomicBytes === 0, 'the unit does not divide a sector', { atomicBytes });
    const paths = new Set([...this.#names.keys(), ...this.#durableNames.keys()]);
    for (const path of [...paths].sort()) {
      if (this.#names.get(path) !== this.#durableNames.get(path) && random.below(2) === 0) this.#settleName(path);
    }
    const survivors = new Map<string, Inode>();
    for (const path of [...this.#durableNames.keys()].sort()) {
      const inode = tornCopy(this.#durableNames.get(path)!, random, atomicBytes);
      survivors.set(path, inode);
      this.#durableNames.set(path, inode);
    }
    this.#names = survivors;
    this.#renames.clear();
  }

  /**
   * Simulates what a failed sync of `file` leaves behind on Linux: its sectors count as clean, so a
   * later sync skips them. Each one has been written, remains only in the cache, or is lost from that too.
   */
  static discardUnsynced(file: DiskFile, random: Random): void {
    invariant(file instanceof MemoryFile, 'not a file of a MemoryDisk', { path: file.path });
    file.discardUnsynced(random);
  }

  /** Returns a copy of every file's current contents by path, for comparisons in tests. */
  contents(): Map<string, Buffer> {
    return new Map([...this.#names].map(([path, inode]) => [path, inode.cached.copy()]));
  }

  #settleName(path: string): void {
    const inode = this.#names.get(path);
    if (inode === undefined) this.#durableNames.delete(path);
    else this.#durableNames.set(path, inode);
    for (const rename of this.#renames) {
      if (!rename.includes(path)) continue;
      this.#renames.delete(rename);
      for (const name of rename) this.#settleName(name);
    }
  }
}

class MemoryFile implements DiskFile {
  readonly path: string;
  readonly #inode: Inode;
  readonly #writable: boolean;
  #closed = false;

  constructor(path: string, inode: Inode, writable: boolean) {
    this.path = path;
    this.#inode = inode;
    this.#writable = writable;
  }

  read(position: number, length: number, target?: Buffer): Promise<Buffer> {
    invariant(!this.#closed, 'read of a closed file', { path: this.path });
    const bytes = this.#inode.cached.view(position, position + length);
    return Promise.resolve(target === undefined ? Buffer.from(bytes) : target.subarray(0, bytes.copy(target)));
  }

  write(position: number, bytes: Uint8Array): Promise<void> {
    invariant(!this.#closed && this.#writable, 'write to a closed or read-only file', { path: this.path });
    const end = position + bytes.length;
    if (end > this.#inode.cached.sizeBytes) this.#resize(end);
    this.#inode.cached.set(position, bytes);
    this.#markDirty(position, end);
    return Promise.resolve();
  }

  async writeAndSync(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    let at = position;
    for (const chunk of chunks) {
      await this.write(at, chunk);
      at += chunk.length;
    }
    await this.sync();
  }

  sync(): Promise<void> {
    const { cached, durable, dirty } = this.#inode;
    durable.resize(cached.sizeBytes);
    for (const sector of dirty) {
      const start = sector * sectorBytes;
      if (start < cached.sizeBytes) durable.set(start, cached.view(start, start + sectorBytes));
    }
    dirty.clear();
    return Promise.resolve();
  }

  discardUnsynced(random: Random): void {
    const { cached, durable, dirty } = this.#inode;
    for (const sector of dirty) {
      const start = sector * sectorBytes;
      const bytes = cached.view(start, start + sectorBytes);
      const fate = random.below(3);
      if (fate === 0 && start + bytes.length <= durable.sizeBytes) durable.set(start, bytes);
      else if (fate === 1) durable.view(start, start + bytes.length).copy(bytes.fill(0));
    }
    dirty.clear();
  }

  truncate(sizeBytes: number): Promise<void> {
    this.#resize(sizeBytes);
    return Promise.resolve();
  }

  size(): Promise<number> {
    return Promise.resolve(this.#inode.cached.sizeBytes);
  }

  close(): Promise<void> {
    this.#closed = true;
    return Promise.resolve();
  }

  #resize(sizeBytes: number): void {
    const { cached } = this.#inode;
    // Mark the added zeros as dirty, so that previously truncated data cannot reappear.
    this.#markDirty(cached.sizeBytes, sizeBytes);
    cached.resize(sizeBytes);
  }

  /** Marks the sectors of [start, end) as not yet durable. */
  #markDirty(start: number, end: number): void {
    for (let s = Math.floor(start / sectorBytes); s * sectorBytes < end; s++) this.#inode.dirty.add(s);
  }
}

/** Returns the inode after a power failure. Each unit of an unsynced sector is old or new. */
function tornCopy({ cached, durable, dirty }: Inode, random: Random, atomicBytes: number): Inode {
  const content = Buffer.alloc(tornSize(durable.sizeBytes, cached.sizeBytes, random, atomicBytes));
  durable.view().copy(content);
  for (const sector of [...dirty].sort((a, b) => a - b)) {
    const end = Math.min((sector + 1) * sectorBytes, content.length);
    for (let from = sector * sectorBytes; from < end; from += atomicBytes) {
      if (random.below(2) === 0) cached.view(from, from + atomicBytes).copy(content, from);
    }
  }
  return { cached: new Content(content), durable: new Content(Buffer.from(content)), dirty: new Set() };
}

/** Returns the old or the new size or, for a file that grew, a unit boundary in between. */
function tornSize(oldBytes: number, newBytes: number, random: Random, atomicBytes: number): number {
  if (oldBytes === newBytes || random.below(2) === 0) return newBytes;
  if (newBytes < oldBytes || random.below(2) === 0) return oldBytes;
  const bytes = oldBytes + random.below(newBytes - oldBytes);
  return Math.max(oldBytes, bytes - (bytes % atomicBytes));
}

function parentOf(path: string): string {
  const slash = path.lastIndexOf('/');
  return slash < 0 ? '' : path.slice(0, slash);
}
