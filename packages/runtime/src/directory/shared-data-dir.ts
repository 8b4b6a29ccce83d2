/** A data directory that several processes have open, one of which holds its lock. */
import { join } from 'node:path';
import { type Clock, type Logger, StorageError } from '@quorate/base';
import { DirectoryReplacedError } from '@quorate/base/node';
import { type DataDir, lockTimeoutMs, makeUsable, tryLock } from './data-dir.ts';
import { SocketPath } from './directory-socket.ts';
import { refuseEtcd } from './etcd-data.ts';
import { lockFileName, nameOf, readOwner } from './owner-record.ts';

export class SharedDataDir {
  /** Closing it closes the directory. */
  readonly socket: SocketPath;
  readonly #clock: Clock;
  /** Time since which the directory has had an owner that does not share it. */
  #exclusiveSinceMs: number | undefined;
  /** Why the last attempt to lock failed, if the directory is mounted read-only. */
  #readOnlyError: StorageError | undefined;

  /** Creates the directory if necessary. Rejects with StorageError. */
  static async open(path: string, clock: Clock): Promise<SharedDataDir> {
    const real = await makeUsable(path);
    await refuseEtcd(real);
    return new SharedDataDir(new SocketPath(real), clock);
  }

  private constructor(socket: SocketPath, clock: Clock) {
    this.socket = socket;
    this.#clock = clock;
  }

  /**
   * Returns undefined if another process holds the lock. On a read-only mount, it leaves the lock
   * to other processes, and warns `notices` of that. Rejects with StorageError.
   */
  async tryLock(notices?: Pick<Logger, 'warn'>): Promise<DataDir | undefined> {
    const { directory } = this.socket;
    // A takeover must not continue with an empty store, or with another one.
    if (directory.status() !== 'intact') throw new DirectoryReplacedError(directory.path);
    try {
      const locked = await tryLock(directory.path, this.#clock, { isShared: true });
      this.#readOnlyError = undefined;
      return locked;
    } catch (error) {
      if (!(error instanceof StorageError) || error.code !== 'EROFS') throw error;
      if (this.#readOnlyError === undefined)
        notices?.warn('cannot take over a read-only data directory; another process must own it', {
          path: directory.path,
        });
      this.#readOnlyError = error;
      return undefined;
    }
  }

  /**
   * Throws StorageError if a read-only directory has no owner, and once calls have found an owner
   * without `shared` for a second.
   */
  async checkOwner(): Promise<void> {
    if (this.#readOnlyError !== undefined) throw this.#readOnlyError;
    const { path } = this.socket.directory;
    const owner = await readOwner(join(path, lockFileName));
    const nowMs = this.#clock.nowMs();
    const isExclusive = owner !== undefined && owner.isShared !== true;
    this.#exclusiveSinceMs = isExclusive ? (this.#exclusiveSinceMs ?? nowMs) : undefined;
    if (nowMs - (this.#exclusiveSinceMs ?? nowMs) < lockTimeoutMs) return;
    const reason = `the data directory is in use by ${nameOf(owner)}, which did not open it with shared: true`;
    throw new StorageError('data-dir', 'lock', reason, { path });
  }
}
