/**
 * Creates and installs the defragmentation copies of an lmdb store. Except on Windows, the copy can
 * be renamed over an open store: lmdb keeps using the unlinked files, and their space is freed on
 * the last close.
 */
import { open } from 'node:fs/promises';
import { type CrashPoints, invariant, StorageError } from '@quorate/base';
import { CopyCrashPoints } from '../copy-crash-points.ts';
import type { Copies } from '../defragmenter.ts';
import type { Engine } from '../engine.ts';
import type { LmdbEngine } from './lmdb-backend.ts';
import { offlineDefragmentAdvice } from './platform.ts';
import { attempt, freeBytesAt, removeStore, renameStore, type StoreDirectory } from './store-files.ts';

export interface LmdbCopiesOptions {
  readonly directory: StoreDirectory;
  /** Path of the live store. */
  readonly path: string;
  readonly copyPath: string;
  readonly crash: CrashPoints;
  /** Creates an empty store. */
  readonly openEngine: (path: string, crash: CrashPoints) => Promise<LmdbEngine>;
  readonly onInstalled: (copy: LmdbEngine) => void;
  /** Closes a store that is not in use. If set, it and the copy are closed before the rename. */
  readonly closeStore?: (() => Promise<void>) | undefined;
  /** Returns the free space on the disk that holds `path`. Defaults to statfs. */
  readonly freeBytes?: ((path: string) => Promise<number>) | undefined;
}

export class LmdbCopies implements Copies {
  readonly #options: LmdbCopiesOptions;
  #copy: { readonly engine: LmdbEngine; readonly points: CopyCrashPoints } | undefined;

  constructor(options: LmdbCopiesOptions) {
    this.#options = options;
  }

  create(bytes: number): Promise<Engine> {
    return this.#options.directory.use(() => this.#create(bytes));
  }

  async #create(bytes: number): Promise<Engine> {
    const { path, copyPath, crash, openEngine, directory, closeStore } = this.#options;
    const advice = offlineDefragmentAdvice(directory.path);
    if (advice !== undefined && closeStore === undefined)
      throw new StorageError('backend', 'rename', `Windows cannot replace an open file; run ${advice}`, { path });
    await this.#assertFreeSpace(bytes);
    await removeStore(copyPath);
    const points = new CopyCrashPoints(crash);
    const engine = await openEngine(copyPath, points);
    this.#copy = { engine, points };
    return engine;
  }

  checkFreeSpace(bytes: number): Promise<void> {
    return this.#options.directory.use(() => this.#assertFreeSpace(bytes));
  }

  async #assertFreeSpace(neededBytes: number): Promise<void> {
    const { path, freeBytes: request = freeBytesAt } = this.#options;
    const freeBytes = await request(path);
    if (freeBytes >= neededBytes) return;
    throw new StorageError('backend', 'write', 'not enough disk space for a copy of the store', {
      path,
      freeBytes,
      neededBytes,
    });
  }

  install(copy: Engine): Promise<() => Promise<void>> {
    return this.#options.directory.use(() => this.#install(copy));
  }

  async #install(copy: Engine): Promise<() => Promise<void>> {
    const { path, copyPath, onInstalled, closeStore } = this.#options;
    const made = this.#copy;
    invariant(made !== undefined && made.engine === copy, 'unknown defragmentation copy');
    this.#copy = undefined;
    if (closeStore !== undefined) {
      await Promise.all([closeStore(), copy.close()]);
      await renameStore(copyPath, path);
      return () => Promise.resolve();
    }
    // The last close of the old file frees its space, which is slow. Hold a handle so that this
    // happens in the thread pool.
    const old = await attempt('open', path, () => open(path, 'r+'));
    await renameStore(copyPath, path);
    made.points.goLive();
    onInstalled(made.engine);
    return async () => {
      // A frozen direct reader may still have the file open. A hard link, as in a backup, keeps its content.
      const stats = await old.stat().catch(() => undefined);
      if (stats?.nlink === 0) await old.truncate().catch(() => {});
      await old.close();
    };
  }

  async discard(copy: Engine): Promise<void> {
    this.#copy = undefined;
    await copy.close();
    await this.#options.directory.use(() => removeStore(this.#options.copyPath));
  }
}
