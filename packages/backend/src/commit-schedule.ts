/**
 * When changes are committed to the store: some time after they were staged
 * (`--backend-batch-interval`), or sooner when many (`--backend-batch-limit`) or large ones are.
 * The write-ahead log has the data until then, so no caller waits for it; but the log may only be
 * released up to what the store holds durably, and this knows how far that is.
 *
 * A commit that fails, or does not finish in time, ends the process: the store can no longer be
 * trusted to follow the log.
 */
import { type Clock, Deferred, StorageError, type Timer } from '@quorate/base';
import type { Backend } from './backend.ts';

/**
 * Staged bytes that are committed without waiting, however long the interval is: they are memory.
 */
const stagedBytesMax = 32 * 1024 * 1024;
/**
 * Staged bytes that are worth a commit, unless the disk needs a rest. lmdb copies them into memory
 * that it takes and gives back: as much as fits the processor's cache costs it half of what larger
 * commits do.
 */
const cachedBytesMax = 2 * 1024 * 1024;
/**
 * Staged bytes to which no more are to be added. Where free pages are scattered, the time that lmdb
 * takes for a commit grows with the square of its size: each would be larger than the last, until
 * one misses its deadline.
 */
const behindBytes = 4 * stagedBytesMax;

export interface CommitScheduleOptions {
  readonly backend: Backend;
  readonly clock: Clock;
  /**
   * Longest time in milliseconds that a change stays staged. Default 100 (etcd
   * --backend-batch-interval).
   */
  readonly intervalMs?: number;
  /**
   * Staged operations that are committed without waiting. Default 10,000 (etcd
   * --backend-batch-limit).
   */
  readonly opsMax?: number;
  /** Milliseconds after which an unfinished commit is fatal. Default 60,000. */
  readonly deadlineMs?: number;
  /** The mark of what the backend held when it was opened. Default 0. */
  readonly durableMark?: number;
  /** Called once, with a StorageError or what the backend failed with. The process must end. */
  readonly onFatal: (error: unknown) => void;
}

export class CommitSchedule {
  readonly #options: CommitScheduleOptions;
  readonly #intervalMs: number;
  readonly #opsMax: number;
  readonly #deadlineMs: number;
  /** The mark of everything staged so far. */
  #mark: number;
  #durableMark: number;
  /** When as much time has passed since the last commit as that took. */
  #restedMs = 0;
  #timer: Timer | undefined;
  #deadline: Timer | undefined;
  /** The commit under way, and the one that follows it. */
  #running: Promise<void> | undefined;
  #next: Promise<void> | undefined;
  /** For callers that can wait until the store is durable up to a mark. */
  #awaited: { readonly mark: number; readonly durable: Deferred<number | undefined> } | undefined;
  #stopped = false;
  #failed = false;

  constructor(options: CommitScheduleOptions) {
    this.#options = options;
    this.#intervalMs = options.intervalMs ?? 100;
    this.#opsMax = options.opsMax ?? 10_000;
    this.#deadlineMs = options.deadlineMs ?? 60_000;
    this.#durableMark = options.durableMark ?? 0;
    this.#mark = this.#durableMark;
  }

  /**
   * Highest mark known to be durable: everything staged up to it survives a loss of power. Never
   * moves back.
   */
  get durableMark(): number {
    return this.#durableMark;
  }

  /** Whether the store does not keep up: writers are to wait until a commit has finished. */
  get isBehind(): boolean {
    return this.#options.backend.stagedBytes >= behindBytes;
  }

  /**
   * Changes up to `mark` are staged: the consistent index, after each batch of entries. Cheap.
   * Marks never move back.
   */
  touched(mark: number): void {
    this.#mark = Math.max(this.#mark, mark);
    if (this.#stopped) return;
    const { stagedCount, stagedBytes } = this.#options.backend;
    const isMuch = stagedCount >= this.#opsMax || stagedBytes >= stagedBytesMax;
    if (isMuch || (stagedBytes >= cachedBytesMax && this.#hasRested())) this.#commitInBackground();
    else if (stagedCount > 0) this.#arm();
  }

  /** Commits everything staged so far and resolves with {@link durableMark} once it is durable. */
  async commitDurably(): Promise<number> {
    await this.#commit();
    return this.#durableMark;
  }

  /**
   * Resolves like {@link commitDurably}, but leaves it to the commits that are due anyway: each one
   * holds up the disk for all. With undefined when this is closed before.
   */
  untilDurable(): Promise<number | undefined> {
    if (this.#timer === undefined && this.#running === undefined) return this.commitDurably();
    this.#awaited = { mark: this.#mark, durable: this.#awaited?.durable ?? new Deferred<number | undefined>() };
    return this.#awaited.durable.promise;
  }

  /**
   * Stops committing; resolves when the commit under way is finished. What is staged stays staged.
   */
  async close(): Promise<void> {
    this.#stop();
    await this.#next?.catch(() => {});
    await this.#running?.catch(() => {});
    this.#awaited?.durable.resolve(undefined);
    this.#deadline?.cancel();
  }

  /** Commits take half of the disk's time at most; the log needs it, too. */
  #hasRested(): boolean {
    return this.#options.clock.nowMs() >= this.#restedMs;
  }

  #arm(): void {
    if (this.#timer !== undefined || this.#running !== undefined) return;
    this.#timer = this.#options.clock.after(this.#intervalMs, () => {
      this.#timer = undefined;
      this.#commitInBackground();
    });
  }

  #commitInBackground(): void {
    // While one runs nothing is gained by queueing another: its end looks at what was staged
    // meanwhile.
    if (this.#running !== undefined || this.#stopped) return;
    this.#commit().catch(() => {});
  }

  /** One at a time; calls during one share the next. */
  #commit(): Promise<void> {
    if (this.#running === undefined) {
      this.#running = this.#run();
      return this.#running;
    }
    this.#next ??= this.#running.then(() => {
      this.#next = undefined;
      this.#running = this.#run();
      return this.#running;
    });
    return this.#next;
  }

  async #run(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    // The backend may be busy with another commit; ours includes at least the rows staged now.
    const mark = this.#mark;
    const { clock } = this.#options;
    const startedMs = clock.nowMs();
    this.#watch(2);
    try {
      await this.#options.backend.commit().durable;
    } catch (error) {
      this.#fail(error);
      throw error;
    } finally {
      this.#deadline?.cancel();
      this.#deadline = undefined;
    }
    this.#restedMs = 2 * clock.nowMs() - startedMs;
    this.#durableMark = Math.max(this.#durableMark, mark);
    this.#running = undefined;
    if (this.#awaited !== undefined && this.#awaited.mark <= this.#durableMark) {
      this.#awaited.durable.resolve(this.#durableMark);
      this.#awaited = undefined;
    }
    if (this.#next === undefined) this.touched(this.#mark);
  }

  /**
   * Two half deadlines, one after the other: after a process was stopped (SIGSTOP, a debugger, a
   * suspended machine) the first timer comes before the news of a commit that finished meanwhile,
   * the second does not.
   */
  #watch(halves: number): void {
    this.#deadline = this.#options.clock.after(this.#deadlineMs / 2, () => {
      if (halves > 1) {
        this.#watch(halves - 1);
        return;
      }
      this.#fail(new StorageError('backend', 'sync', 'a commit does not finish', { deadlineMs: this.#deadlineMs }));
    });
  }

  #fail(error: unknown): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#stop();
    this.#options.onFatal(error);
  }

  #stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
