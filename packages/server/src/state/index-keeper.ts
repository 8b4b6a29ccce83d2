/**
 * Decides when the key index is written down (index-file.ts), so that a start after a kill has few
 * rows to read: after each compaction, when a quarter of the versions is new since the last time,
 * soon after a start that found some, and else now and then. Under many writes that takes a
 * hundredth of their time, under few ones a few thousandths of all time.
 */
import type { SavedIndex } from '@quorate/mvcc';
import {
  type IndexFileRuntime,
  type IndexPlace,
  keepIndexFile,
  placeOf,
  removeIndexFile,
  writeIndexFile,
} from './index-file.ts';
import type { StateMachine } from './state-machine.ts';

export interface IndexKeeperOptions {
  readonly runtime: IndexFileRuntime;
  readonly incarnation: bigint;
  /** Fewer versions are read from the store as quickly. */
  readonly versionsMin: number;
  /** Lets other work run between two slices. */
  readonly pause: () => Promise<void>;
}

/** Part of all versions that may be missing in the file. */
const newShare = 1 / 4;
/**
 * The same for the first time after a start: a member that was killed may soon be killed again,
 * and should not read the same rows each time.
 */
const firstShare = 1 / 50;
/**
 * How long a start has more urgent things to do, in milliseconds: at most, and once it has caught
 * up, when it answers those who waited.
 */
const pauseAtStartMs = 5_000;
const pauseCaughtUpMs = 200;
/** The pause after writing it, in milliseconds, and as a multiple of the time that it took. */
const pauseMinMs = 5_000;
const pausePerMs = 20;
/** For each version, the time after which fewer new ones are enough, in milliseconds. */
const msPerVersion = 0.2;
/** So many of them: a part of {@link IndexKeeperOptions.versionsMin}. */
const fewShare = 1 / 10;

/** The index in the file. */
interface Written {
  readonly versions: number;
  readonly compacted: number;
}

export class IndexKeeper {
  readonly #options: IndexKeeperOptions;
  #written: Written | undefined;
  #writing: Promise<void> | undefined;
  #restUntilMs = 0;
  /** When the file was written last, or taken over. */
  #writtenMs = 0;
  /** Whether it was written since the state was opened. */
  #isOwn = false;
  #isStopped = false;

  constructor(options: IndexKeeperOptions) {
    this.#options = options;
  }

  /** A state was opened; `known` is the index that was taken from the file, if there was one. */
  async opened({ store }: StateMachine, known: SavedIndex | undefined): Promise<void> {
    const { runtime } = this.#options;
    this.#isStopped = false;
    this.#written = undefined;
    this.#writtenMs = runtime.clock.nowMs();
    this.#isOwn = false;
    this.#restUntilMs = this.#writtenMs + pauseAtStartMs;
    if (known?.matchesStore === true) {
      await keepIndexFile(runtime);
      this.#written = { versions: known.versionCount, compacted: store.compactRevision };
    } else await removeIndexFile(runtime);
  }

  /** The member has applied what was committed before its start. */
  caughtUp(): void {
    const soonMs = this.#options.runtime.clock.nowMs() + pauseCaughtUpMs;
    if (!this.#isOwn) this.#restUntilMs = Math.min(this.#restUntilMs, soonMs);
  }

  /**
   * Begins to write the index down if it is time, and says so. Cheap when there is nothing to do.
   */
  maybeSave(state: StateMachine): boolean {
    const { runtime, versionsMin } = this.#options;
    const { versionCount, compactRevision, isCompacting } = state.store;
    if (versionCount < versionsMin || this.#writing !== undefined || isCompacting) return false;
    const isOld = this.#written?.compacted !== compactRevision;
    const fresh = versionCount - (this.#written?.versions ?? 0);
    if (!isOld && fresh < fewShare * versionsMin) return false;
    const startedMs = runtime.clock.nowMs();
    if (startedMs < this.#restUntilMs) return false;
    const much = this.#isOwn ? Math.max(versionsMin, newShare * versionCount) : firstShare * versionCount;
    const isMuch = isOld || fresh >= much;
    if (!isMuch && startedMs - this.#writtenMs < msPerVersion * versionCount) return false;
    const { logger } = runtime;
    const warn = (error: unknown): void => logger.warn('failed to save the key index', { reason: String(error) });
    this.#writing = this.#write(state)
      .catch(warn)
      .finally(() => {
        const endedMs = runtime.clock.nowMs();
        this.#writtenMs = endedMs;
        this.#restUntilMs = endedMs + Math.max(pauseMinMs, pausePerMs * (endedMs - startedMs));
        this.#writing = undefined;
      });
    return true;
  }

  /** Writes no more. Resolves when the file is left alone. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#writing;
  }

  /** The place of a state that is about to be closed; for {@link saveOnClose}. */
  placeOf({ backend }: StateMachine): IndexPlace | undefined {
    return placeOf(backend, this.#options.incarnation);
  }

  /** Writes down the index of a state that was closed at `place`. */
  async saveOnClose({ store }: StateMachine, place: IndexPlace | undefined): Promise<void> {
    const { runtime, versionsMin } = this.#options;
    const { versionCount: versions, compactRevision: compacted } = store;
    if (place === undefined || versions < versionsMin) return;
    if (this.#written?.versions === versions && this.#written.compacted === compacted) return;
    const pieces = store.imageOfIndex();
    if (pieces !== undefined) await writeIndexFile(runtime, place, pieces);
  }

  async #write(state: StateMachine): Promise<void> {
    const { runtime, pause } = this.#options;
    const { store } = state;
    const place = this.placeOf(state);
    const pieces = store.imageOfIndex();
    if (place === undefined || pieces === undefined) return;
    const { versionCount: versions, compactRevision: compacted } = store;
    const isGood = async (): Promise<boolean> => {
      await pause();
      return !this.#isStopped && store.compactRevision === compacted;
    };
    const isWritten = await writeIndexFile(runtime, place, pieces, isGood);
    if (!isWritten) return;
    this.#written = { versions, compacted };
    this.#isOwn = true;
  }
}
