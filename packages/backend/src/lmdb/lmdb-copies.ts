/**
 * Copies of an lmdb store beside it, for defragmentation, and the one that takes its place. The
 * name of a store in use can be given to another file: lmdb goes on with the files it has open,
 * under no name, and their space is freed when the last process closes them.
 */
import { open } from 'node:fs/promises';
import { platform } from 'node:os';
import { type CrashPoints, invariant, StorageError } from '@quorate/base';
import { CopyCrashPoints } from '../copy-crash-points.ts';
import type { Copies } from '../defragmenter.ts';
import type { Engine } from '../engine.ts';
import type { LmdbEngine } from './lmdb-backend.ts';
import { attempt, freeBytesBeside, removeStore, renameStore, type StoreDirectory } from './store-files.ts';

/**
 * Space that must stay free besides the copy: other files grow meanwhile, above all the write-ahead
 * log.
 */
const reserveBytes = 64 * 1024 * 1024;
/**
 * With less left than this while it is made, the copy is given up: the store and the log need the
 * rest, or the member ends.
 */
const reserveBytesMin = 32 * 1024 * 1024;

export interface LmdbCopiesOptions {
  readonly directory: StoreDirectory;
  /** The live store. */
  readonly path: string;
  readonly copyPath: string;
  readonly crash: CrashPoints;
  /** Makes an empty store. */
  readonly openEngine: (path: string, crash: CrashPoints) => Promise<LmdbEngine>;
  readonly onInstalled: (copy: LmdbEngine) => void;
  /** Room on the disk of a path; default what the disk says. */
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
    const { path, copyPath, crash, openEngine } = this.#options;
    if (platform() === 'win32') {
      const reason = 'Windows gives no other file the name of one in use; save a backup and restore it instead';
      throw new StorageError('backend', 'rename', reason, { path });
    }
    await this.#mustHave(bytes + reserveBytes);
    await removeStore(copyPath);
    const points = new CopyCrashPoints(crash);
    const engine = await openEngine(copyPath, points);
    this.#copy = { engine, points };
    return engine;
  }

  mustHaveRoom(): Promise<void> {
    return this.#options.directory.use(() => this.#mustHave(reserveBytesMin));
  }

  async #mustHave(neededBytes: number): Promise<void> {
    const { path, freeBytes: ask = freeBytesBeside } = this.#options;
    const freeBytes = await ask(path);
    if (freeBytes >= neededBytes) return;
    throw new StorageError('backend', 'write', 'no room for a copy of the store', { path, freeBytes, neededBytes });
  }

  install(copy: Engine): Promise<() => Promise<void>> {
    return this.#options.directory.use(() => this.#install(copy));
  }

  async #install(copy: Engine): Promise<() => Promise<void>> {
    const { path, copyPath, onInstalled } = this.#options;
    const made = this.#copy;
    invariant(made !== undefined && made.engine === copy, 'not the copy that was made');
    this.#copy = undefined;
    // The last one to have the old file open gives its space back, which takes a while: the event
    // loop must not be it.
    const old = await attempt('open', path, () => open(path, 'r'));
    await renameStore(copyPath, path);
    made.points.goLive();
    onInstalled(made.engine);
    return () => old.close();
  }

  async discard(copy: Engine): Promise<void> {
    this.#copy = undefined;
    await copy.close();
    await this.#options.directory.use(() => removeStore(this.#options.copyPath));
  }
}
