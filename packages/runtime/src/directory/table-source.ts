/** Gives a direct reader the rows of a store that another thread or process is writing, and the memory of its key table. */
import { closeSync, fstatSync } from 'node:fs';
import { platform } from 'node:os';
import { join } from 'node:path';
import { buckets, openForReads, type ReadAt, RowFinder, readerOf } from '@quorate/backend';
import { libcFunction, loadPointers } from '@quorate/base/libc';
import type { PinnedDirectory } from '@quorate/base/node';
import { type Checksum, RowReader, rowKey, writeRowKey } from '@quorate/mvcc';
import { type KeyTable, type RowFile, storeName, type TableSource } from '@quorate/server';
import { acceleratedCrc32c } from '../platform/native-crc.ts';
import type { SocketPath } from './directory-socket.ts';
import { mapMemory } from './table-memory.ts';

/** The rows that can be found again among the recent ones. Each has its main and sub revision, its start and its size. */
const [recentCount, recentDoubles] = [131_072, 4];
/** The branches of three million rows. Random reads rarely return to a leaf. */
const cachedPages = { branches: 2_048, leaves: 1 };
const chunkBytes = 64 * 1024;
const RWF_NOWAIT = 8;

/** Without a `directory`, the store is in memory. Without a `socket`, the directory is not shared. */
export function tableSource(directory?: PinnedDirectory, socket?: SocketPath): TableSource {
  const checksum = acceleratedCrc32c();
  return {
    checksum,
    async openRows(table) {
      // On Windows, a file that is open cannot be replaced.
      if (directory === undefined || platform() === 'win32') return undefined;
      // The table's memory may be unmapped after an await.
      const { inode } = table;
      const descriptor = attempt(() => directory.useSync((root) => openForReads(join(root, storeName))));
      if (descriptor === undefined) return undefined;
      const read = await cachedReaderOf(descriptor).catch(() => readerOf(descriptor));
      const file = attempt(() =>
        fstatSync(descriptor).ino === inode ? new StoreFile(inode, descriptor, read, checksum, table) : undefined,
      );
      if (file === undefined) closeSync(descriptor);
      return file;
    },
    map: async (address, renew) => socket && mapMemory(socket, address, renew).catch(() => undefined),
  };
}

/** It pins no commit, so any page may be reused while it is read. Errors are left for the member to report. */
class StoreFile implements RowFile {
  readonly #inode: number;
  readonly #descriptor: number;
  readonly #finder: RowFinder;
  readonly #reader: RowReader;
  readonly #table: Pick<KeyTable, 'revision' | 'inode'>;
  readonly #storedKey = Buffer.alloc(1 + rowKey(0, 0, false).length, buckets.key.id);
  readonly #rowKey = this.#storedKey.subarray(1);
  /** Rows are read into consecutive parts of this buffer, so a hot one is still there and needs no system call. */
  readonly #buffer: Buffer;
  readonly #recent = new Float64Array(recentCount * recentDoubles);
  /** The end of the last row, counted across all passes through the buffer. */
  #end = 0;
  /** The table's revision before the finder's commit was last found to be the newest. */
  #checkedRevision = Number.NaN;

  constructor(
    inode: number,
    descriptor: number,
    read: ReadAt,
    checksum: Checksum,
    table: Pick<KeyTable, 'revision' | 'rowBufferBytes' | 'inode'>,
  ) {
    this.#inode = inode;
    this.#descriptor = descriptor;
    this.#finder = new RowFinder(read, cachedPages.branches, cachedPages.leaves);
    this.#reader = new RowReader(checksum);
    this.#table = table;
    this.#buffer = Buffer.allocUnsafeSlow(table.rowBufferBytes);
  }

  read(main: number, sub: number, sizeBytesMax: number): Buffer | undefined {
    const recent = this.#recent;
    const at = recentDoubles * ((Math.imul(main, 0x9e3779b1) + sub) & (recentCount - 1));
    if (recent[at] === main && recent[at + 1] === sub && this.#end - recent[at + 2]! <= this.#buffer.length)
      return this.#rowAt(recent[at + 2]!, recent[at + 3]!);
    const row = this.#find(main, sub, sizeBytesMax) ?? this.#find(main, sub, sizeBytesMax);
    if (row !== undefined) recent.set([main, sub, this.#end - row.length, row.length], at);
    return row;
  }

  isReplaced(): boolean {
    return this.#table.inode !== this.#inode;
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  /** After a failure, the finder knows the newest commit. */
  #find(main: number, sub: number, sizeBytesMax: number): Buffer | undefined {
    const row = attempt(() => this.#copy(main, sub, sizeBytesMax));
    // A new value in a reused page could imitate the row. No page is reused while its commit is the newest.
    const { revision } = this.#table;
    if (row !== undefined && revision === this.#checkedRevision) return row;
    const isOutdated = attempt(() => this.#finder.refresh());
    if (isOutdated !== undefined) this.#checkedRevision = revision;
    return isOutdated === false ? row : undefined;
  }

  #copy(main: number, sub: number, sizeBytesMax: number): Buffer | undefined {
    const finder = this.#finder;
    writeRowKey(this.#rowKey, main, sub, false);
    if (!finder.find(this.#storedKey) || finder.sizeBytes > sizeBytesMax) return undefined;
    const freeBytes = this.#buffer.length - (this.#end % this.#buffer.length);
    this.#end += finder.sizeBytes + (finder.sizeBytes > freeBytes ? freeBytes : 0);
    const row = this.#rowAt(this.#end - finder.sizeBytes, finder.sizeBytes);
    finder.copyTo(row, 0);
    return this.#reader.isIntact(main, sub, row) ? row : undefined;
  }

  #rowAt(start: number, sizeBytes: number): Buffer {
    return this.#buffer.subarray(start % this.#buffer.length, (start % this.#buffer.length) + sizeBytes);
  }
}

function attempt<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch {
    return undefined;
  }
}

/** Returns a reader that throws instead of waiting for the disk. Rejects unless the kernel and the file system have one. */
async function cachedReaderOf(descriptor: number): Promise<ReadAt> {
  const preadv2 = await libcFunction('long preadv2(int, void *, int, long, int)', ['EAGAIN']);
  const { addressOf } = await loadPointers();
  const chunk = Buffer.allocUnsafeSlow(chunkBytes);
  const iovec = Buffer.from(new BigUint64Array([addressOf(chunk), 1n]).buffer);
  preadv2(descriptor, iovec, 1, 0, RWF_NOWAIT);
  return (target, at, length, position) => {
    for (let done = 0; done < length; done += chunkBytes) {
      const count = Math.min(length - done, chunkBytes);
      iovec.writeUInt32LE(count, 8);
      if (preadv2(descriptor, iovec, 1, position + done, RWF_NOWAIT) !== count) throw new Error('not in memory');
      chunk.copy(target, at + done, 0, count);
    }
  };
}
