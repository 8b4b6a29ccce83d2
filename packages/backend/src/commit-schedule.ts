/**
 * Schedules commits of staged changes: after `--backend-batch-interval`, or sooner when they reach
 * `--backend-batch-limit` or a size threshold. The WAL holds the data until then, so clients never
 * wait for a commit. The schedule tracks the durable index, up to which the WAL can be released.
 *
 * A failed commit is fatal, because the store can no longer be trusted to follow the log. A slow one
 * never is, nor one that waits for space: see docs/internals/slow-disks.md.
 */
import { type Clock, Deferred, type Timer } from '@quorate/base';
import type { Backend } from './backend.ts';

/** Staged size that triggers a commit regardless of the interval, to bound memory use. */
const stagedBytesMax = 32 * 1024 * 1024;
/**
 * Staged size that triggers an early commit if the disk has been idle long enough. lmdb copies the
 * batch into temporary memory, and a batch that fits in the CPU cache costs half as much per byte.
 */
const cachedBytesMax = 2 * 1024 * 1024;
/**
 * Writers must wait when this many full batches are staged. With fragmented free pages, lmdb's
 * commit time is quadratic in the batch size, so each batch would outgrow the last.
 */
const behindBatches = 4;
/**
 * Under a memory limit, writers must also wait while the staged and committing rows together take
 * the memory of this many batches. A large write is thus committed before the next one is applied.
 */
const uncommittedBatches = 8;
/** The memory of an uncommitted row beyond its key and value. */
const rowOverheadBytes = 128;

export interface CommitScheduleOptions {
  readonly backend: Backend;
  readonly clock: Clock;
  /**
   * Maximum time that a change stays staged. Defaults to 100, like etcd's --backend-batch-interval.
   */
  readonly intervalMs?: number;
  /**
   * Number of staged operations that triggers a commit. Defaults to 10,000, like etcd's
   * --backend-batch-limit.
   */
  readonly opsMax?: number;
  /** Lowers the staged size that triggers a commit, which is 32 MiB at most. */
  readonly bytesMax?: () => number;
  /** The durable mark at the time the backend was opened. Defaults to 0. */
  readonly durableMark?: number;
  /** Called once with the backend's error. Must terminate the process. */
  readonly onFatal: (error: unknown) => void;
}

export class CommitSchedule {
  readonly #options: CommitScheduleOptions;
  readonly #intervalMs: number;
  readonly #opsMax: number;
  /** The mark that covers everything staged so far. */
  #mark: number;
  #durableMark: number;
  /** When the disk will have been idle for as long as the last commit took. */
  #diskIdleAtMs = 0;
  /** The memory of the rows in the running commit. */
  #committingBytes = 0;
  #timer: Timer | undefined;
  /** The commit in progress. `#next` is the one queued behind it. */
  #running: Promise<void> | undefined;
  #next: Promise<void> | undefined;
  /** The highest mark that {@link untilDurable} callers are waiting for. */
  #awaited: { readonly mark: number; readonly durable: Deferred<number | undefined> } | undefined;
  #stopped = false;
  #failed = false;

  constructor(options: CommitScheduleOptions) {
    this.#options = options;
    this.#intervalMs = options.intervalMs ?? 100;
    this.#opsMax = options.opsMax ?? 10_000;
    this.#durableMark = options.durableMark ?? 0;
    this.#mark = this.#durableMark;
    // Other callers commit too, for example to open a view, and only pass the error to a client.
    options.backend.onWriteFailure((error) => {
      if (!this.#stopped) this.#fail(error);
    });
  }

  /** The highest mark up to which all changes survive a power failure. Never decreases. */
  get durableMark(): number {
    return this.#durableMark;
  }

  /** Whether the store is falling behind, so that writers must wait for a commit to finish. */
  get isBehind(): boolean {
    const { backend } = this.#options;
    const bytesMax = this.#options.bytesMax?.() ?? Number.POSITIVE_INFINITY;
    if (backend.stagedBytes >= behindBatches * this.#bytesMax) return true;
    return this.#committingBytes + stagedMemoryBytes(backend) >= uncommittedBatches * bytesMax;
  }

  /**
   * Records that changes up to `mark`, the consistent index, are staged. It is cheap enough to call
   * after each batch of entries. Marks never decrease.
   */
  touched(mark: number): void {
    this.#mark = Math.max(this.#mark, mark);
    if (this.#stopped) return;
    const { stagedCount, stagedBytes } = this.#options.backend;
    const isOverLimit = stagedCount >= this.#opsMax || stagedBytes >= this.#bytesMax;
    if (isOverLimit || (stagedBytes >= cachedBytesMax && this.#isDiskIdle())) this.#commitInBackground();
    else if (stagedCount > 0) this.#arm();
  }

  /** Commits everything staged so far and resolves with {@link durableMark} once it is durable. */
  async commitDurably(): Promise<number> {
    await this.#commit();
    return this.#durableMark;
  }

  /**
   * Like {@link commitDurably}, but waits for scheduled commits instead of forcing an extra one.
   * Resolves with undefined if the schedule is closed first.
   */
  untilDurable(): Promise<number | undefined> {
    if (this.#timer === undefined && this.#running === undefined) return this.commitDurably();
    this.#awaited = { mark: this.#mark, durable: this.#awaited?.durable ?? new Deferred<number | undefined>() };
    return this.#awaited.durable.promise;
  }

  /**
   * Stops scheduling commits, and resolves when the running one finishes. Staged changes stay
   * staged.
   */
  async close(): Promise<void> {
    this.#stop();
    await this.#next?.catch(() => {});
    await this.#running?.catch(() => {});
    this.#awaited?.durable.resolve(undefined);
  }

  /** Limits early commits to half of the disk's time, because the WAL shares the disk. */
  #isDiskIdle(): boolean {
    return this.#options.clock.nowMs() >= this.#diskIdleAtMs;
  }

  #arm(): void {
    if (this.#timer !== undefined || this.#running !== undefined) return;
    this.#timer = this.#options.clock.after(this.#intervalMs, () => {
      this.#timer = undefined;
      this.#commitInBackground();
    });
  }

  #commitInBackground(): void {
    // There is no need to queue another commit: the running one rechecks staged changes when it
    // ends.
    if (this.#running !== undefined || this.#stopped) return;
    this.#commit().catch(() => {});
  }

  /** Starts a commit, or joins the next one if a commit is running. */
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
    // Even if the backend is busy with another commit, ours includes at least the rows staged now.
    const mark = this.#mark;
    const { clock } = this.#options;
    const startedMs = clock.nowMs();
    this.#committingBytes = stagedMemoryBytes(this.#options.backend);
    try {
      await this.#options.backend.commit().durable;
    } catch (error) {
      this.#fail(error);
      throw error;
    } finally {
      this.#committingBytes = 0;
    }
    this.#diskIdleAtMs = 2 * clock.nowMs() - startedMs;
    this.#durableMark = Math.max(this.#durableMark, mark);
    this.#running = undefined;
    if (this.#awaited !== undefined && this.#awaited.mark <= this.#durableMark) {
      this.#awaited.durable.resolve(this.#durableMark);
      this.#awaited = undefined;
    }
    if (this.#next === undefined) this.touched(this.#mark);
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

  get #bytesMax(): number {
    return Math.min(this.#options.bytesMax?.() ?? stagedBytesMax, stagedBytesMax);
  }
}

function stagedMemoryBytes({ stagedBytes, stagedCount }: Backend): number {
  return stagedBytes + rowOverheadBytes * stagedCount;
}
