/**
 * Defragments a store online by copying it and swapping in the copy. Commits pause only for the
 * final steps, and clients never wait for them, because the WAL has the data and staged rows are
 * readable.
 *
 * 1. Create an empty store next to the live one.
 * 2. Copy the rows, and any concurrent commits, in durable batches.
 * 3. Pause commits, copy the remainder, and compare the row counts.
 * 4. Durably rename the copy over the live store.
 * 5. Switch reads and commits to the copy. The old store closes with its last view.
 *
 * Before step 4, an error such as a full disk only discards the copy, and a crash leaves a file
 * that the next startup removes. From step 4 on, an error is fatal, and a crash leaves either the
 * old or the new store, which are equal.
 */
import { type Clock, CorruptionError, type CrashPoints, StorageError } from '@quorate/base';
import type { CopySpace, Defragmentation, DefragmentPriority, RunningCopy } from './backend.ts';
import type { Engine } from './engine.ts';
import { StoreCopy } from './store-copy.ts';
import { burstBytesMax, copyReserveBytesMin } from './view-limit.ts';
import type { ChangeSet } from './write-buffer.ts';

/** The copy could not be completed. The store is unchanged. */
export class DefragmentError extends Error {
  constructor(cause: StorageError) {
    super(cause.message, { cause });
    this.name = 'DefragmentError';
  }
}

/** Creates and installs defragmentation copies for one type of store. */
export interface Copies {
  /** Creates an empty copy. Throws StorageError if less than `bytes` is free. */
  create(bytes: number): Promise<Engine>;
  /** Called before each batch. Throws StorageError if less than `bytes` is free. */
  checkFreeSpace?(bytes: number): Promise<void>;
  /**
   * Durably renames `copy` over the store, which stays open if it is in use. Resolves with a function that frees
   * the old file's space, to be called once the old store is closed.
   */
  install(copy: Engine): Promise<() => Promise<void>>;
  /** Closes and removes an abandoned copy. */
  discard(copy: Engine): Promise<void>;
}

/** The backend that is being defragmented. */
export interface DefragmentHost {
  readonly copies: Copies;
  readonly crash: CrashPoints;
  engine(): Engine;
  hasOpenViews(): boolean;
  /** Returns whether changes are staged or being committed. */
  hasPendingChanges(): boolean;
  /** Pauses new commits, and resolves when none is running. Rejects if the running one lacks disk space. */
  holdCommits(): Promise<void>;
  releaseCommits(): void;
  /** Makes `copy` the live store. `afterClose` is called once the previous one has closed. */
  swap(copy: Engine, afterClose: () => Promise<void>): void;
  /** Marks the store as failed. */
  fail(error: unknown): void;
}

export class Defragmenter implements RunningCopy {
  readonly #host: DefragmentHost;
  #running: { readonly done: Promise<Defragmentation | undefined>; readonly priority: DefragmentPriority } | undefined;
  #copying: StoreCopy | undefined;
  #cancelled = false;

  constructor(host: DefragmentHost) {
    this.#host = host;
  }

  /** See {@link Backend.defragment}. Resolves with undefined if canceled. */
  async run(clock: Clock, priority: DefragmentPriority, space: CopySpace): Promise<Defragmentation | undefined> {
    // A background run may give way, and may already have copied the rows that this caller has just removed.
    while (priority === 'foreground' && this.#running?.priority === 'background')
      await this.#running.done.catch(() => {});
    const finished = (): void => {
      this.#running = undefined;
    };
    this.#running ??= { done: this.#run(clock, priority, space).finally(finished), priority };
    return this.#running.done;
  }

  /** Whether a background run is in progress, or is still removing its copy. */
  get canGiveWay(): boolean {
    return this.#running?.priority === 'background';
  }

  get sizeBytes(): number {
    return this.#copying?.sizeBytes ?? 0;
  }

  expedite(): void {
    this.#copying?.expedite();
  }

  giveWay(reason: string): void {
    if (this.canGiveWay) this.#copying?.fail(new StorageError('backend', 'write', reason));
  }

  /** Fails a run of any priority with `error`, unless it is in its final steps. */
  abandon(error: StorageError): void {
    this.#copying?.fail(error);
  }

  /** Records changes that the live store has committed. */
  committed(changes: ChangeSet): void {
    this.#copying?.committed(changes);
  }

  /**
   * Permanently cancels defragmentation, unless the copy is already being installed. Resolves when
   * no run is in progress.
   */
  async cancel(): Promise<void> {
    this.#cancelled = true;
    this.#copying?.cancel();
    await this.#running?.done.catch(() => {});
  }

  async #run(clock: Clock, priority: DefragmentPriority, space: CopySpace): Promise<Defragmentation | undefined> {
    const { copies, crash, engine, hasOpenViews } = this.#host;
    if (this.#cancelled) return undefined;
    const source = engine();
    const sizeBytesBefore = source.sizeBytes();
    // A background copy also leaves space for a burst of writes, which can arrive between two checks.
    const marginBytes = priority === 'background' ? Math.min(source.sizeInUseBytes(), burstBytesMax) : 0;
    const copyBytes = source.sizeInUseBytes() - (space.gapBytes ?? 0);
    // A small store is copied quickly, and shrinking its file may be the only way to free space.
    // The size is read again for each batch, because a burst of writes can make the store large.
    const callerBytes = (): number => Math.min((space.reserveBytes ?? 0) / 2, source.sizeInUseBytes());
    // The WAL and other files keep growing, so a copy that takes time starts with twice the reserve at which it is abandoned.
    const keptBytes = (reserves: 1 | 2): number =>
      space.reserveBytes === undefined || hasOpenViews()
        ? reserves * copyReserveBytesMin + marginBytes
        : callerBytes() + (reserves - 1) * Math.min(copyBytes, callerBytes());
    const copy = await copies.create(Math.ceil(copyBytes + keptBytes(2))).catch(throwCopyError);
    let isComplete = false;
    try {
      crash.hit('defragBeforeCopy');
      isComplete = await this.#copyTo(copy, source, clock, () => keptBytes(1)).catch(throwCopyError);
      if (!isComplete) return undefined;
      const freedBytes = source.sizeInUseBytes() - copy.sizeInUseBytes();
      const result = { sizeBytesBefore, sizeBytes: copy.sizeBytes(), freedBytes, rows: copy.rowCount() };
      await this.#install(copy);
      return result;
    } finally {
      this.#copying = undefined;
      if (!isComplete) await copies.discard(copy);
      this.#host.releaseCommits();
    }
  }

  /** Copies the store. Resolves with true once `copy` equals `source` and commits are paused. */
  async #copyTo(copy: Engine, source: Engine, clock: Clock, keptBytes: () => number): Promise<boolean> {
    const { crash, holdCommits, copies, hasPendingChanges } = this.#host;
    const checkFreeSpace = copies.checkFreeSpace && (() => copies.checkFreeSpace!(keptBytes()));
    const copying = new StoreCopy({ source, copy, clock, hasPendingChanges, checkFreeSpace });
    this.#copying = copying;
    if (this.#cancelled || !(await copying.follow())) return false;
    crash.hit('defragAfterCopy');
    await holdCommits();
    await copying.finish();
    const expected = source.rowCount();
    const found = copy.rowCount();
    if (found !== expected)
      throw new StorageError('backend', 'write', 'the copy differs from the store', { expected, found });
    return true;
  }

  async #install(copy: Engine): Promise<void> {
    const { copies, crash, swap, fail } = this.#host;
    try {
      crash.hit('defragBeforeRename');
      swap(copy, await copies.install(copy));
      crash.hit('defragAfterRename');
    } catch (error) {
      fail(error);
      throw error;
    }
  }
}

/** Wraps a storage error in DefragmentError, unless it is corruption, which is fatal. */
function throwCopyError(error: unknown): never {
  if (error instanceof CorruptionError || !(error instanceof StorageError)) throw error;
  throw new DefragmentError(error);
}
