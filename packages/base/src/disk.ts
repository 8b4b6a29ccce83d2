/**
 * The file system interface for the WAL and snapshots. Production implements it with node:fs, and
 * the simulator with a disk that loses unsynced data. A rejected promise is an I/O failure, which
 * callers treat as fatal, unless the disk is full and they can rewrite every byte.
 */

/**
 * An open file. Keep one handle from creation to close, because write-back errors are reported to
 * the handle that made the write.
 */
export interface DiskFile {
  readonly path: string;
  /**
   * Reads `length` bytes at `position`, or fewer at the end of the file. Reads into `target` if
   * given, which must be large enough, and otherwise into a new buffer.
   */
  read(position: number, length: number, target?: Buffer): Promise<Buffer>;
  /**
   * Writes all of `bytes` at `position`, continuing after short writes. The data is not durable
   * until a sync completes.
   */
  write(position: number, bytes: Uint8Array): Promise<void>;
  /**
   * Writes `chunks` consecutively at `position`, then makes the data and the file size durable.
   * This is a single call so that implementations can minimize round trips on the commit path.
   */
  writeAndSync(position: number, chunks: readonly Uint8Array[]): Promise<void>;
  /** Makes earlier writes durable (fdatasync). */
  sync(): Promise<void>;
  truncate(sizeBytes: number): Promise<void>;
  size(): Promise<number>;
  /**
   * Computes the SHA-256 of the first `length` bytes on another thread. If this method is absent,
   * the caller hashes the file itself.
   */
  sha256?(length: number): Promise<Buffer>;
  close(): Promise<void>;
}

/**
 * A file system. Paths use `/`, and relative paths are resolved against the implementation's root.
 */
export interface Disk {
  /** Opens an existing file, read-only unless `write` is true. Rejects if it does not exist. */
  open(path: string, options: { readonly write: boolean }): Promise<DiskFile>;
  /**
   * Creates a file with mode 0600, and rejects if it exists. It is durable only after both the file
   * and its directory are synced.
   */
  create(path: string): Promise<DiskFile>;
  exists(path: string): Promise<boolean>;
  /** Returns the sorted entry names of a directory, or an empty list if it does not exist. Omits macOS metadata files. */
  list(directory: string): Promise<string[]>;
  /** Creates a directory and its parents with mode 0700. Succeeds if it already exists. */
  makeDirectory(path: string): Promise<void>;
  /** Atomically replaces `to`. The rename is durable only after the directory is synced. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file. Succeeds if it does not exist. */
  remove(path: string): Promise<void>;
  /** Makes creations, renames and removals in a directory durable. */
  syncDirectory(path: string): Promise<void>;
  /** Returns the free space in bytes. */
  freeBytes(): Promise<number>;
}

/** Joins a directory and a name with a slash. */
export function joinPath(directory: string, name: string): string {
  return directory.endsWith('/') ? directory + name : `${directory}/${name}`;
}

/** Returns whether a name is that of a file that macOS adds to directories, archives and foreign file systems. */
export function isMacMetadata(name: string): boolean {
  return name.startsWith('._') || name === '.DS_Store';
}

/** Error codes of network and FUSE file systems that cannot sync files or directories. */
const unsupportedCodes = ['EINVAL', 'ENOSYS', 'ENOTSUP', 'EOPNOTSUPP'];

/**
 * Returns whether a sync failed because the file system does not support it, as opposed to an I/O
 * error.
 */
export function isSyncUnsupported(error: unknown): boolean {
  // Avoids `instanceof`, because under Jest, errors from Node.js core come from another realm.
  return unsupportedCodes.includes((error as { readonly code?: string } | undefined)?.code ?? '');
}
