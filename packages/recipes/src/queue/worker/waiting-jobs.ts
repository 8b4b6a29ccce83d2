/** The jobs that can be claimed now, in processing order, from windows on both indexes. */
import { binarySearch, unlessAborted } from '@quorate/base';
import { byPriority, IndexWindow, type WaitingJob } from './index-window.ts';
import type { TaskGroup } from './task-group.ts';
import type { WorkerContext } from './worker-session.ts';

/** The next page is read when a window has fewer jobs than this that are not in offers. */
const readAheadCount = 500;
/** Bounds a wait for a delayed job, in case the system clock is adjusted. */
const waitMaxMs = 10_000;

export class WaitingJobs<Data> {
  readonly #context: WorkerContext<Data>;
  readonly #tasks: TaskGroup;
  readonly #ready: IndexWindow;
  readonly #delayed: IndexWindow;
  #isPromoting = false;

  /** Follows the indexes until `tasks` ends. */
  constructor(context: WorkerContext<Data>, tasks: TaskGroup) {
    this.#context = context;
    this.#tasks = tasks;
    this.#ready = new IndexWindow(context.db, context.keys, 'ready', tasks.notify);
    this.#delayed = new IndexWindow(context.db, context.keys, 'delayed', tasks.notify);
    for (const window of [this.#ready, this.#delayed]) tasks.run(window.follow(tasks.signal));
  }

  get isLoaded(): boolean {
    return this.#ready.isLoaded && this.#delayed.isLoaded;
  }

  /** Returns the milliseconds until the next delayed job is due. */
  dueInMs(wallMs: number): number {
    const next = this.#delayed.jobs[this.#dueCount(wallMs)];
    return next === undefined ? Number.POSITIVE_INFINITY : Math.min(next.atMicros / 1_000 - wallMs, waitMaxMs);
  }

  /** Ends where an unread ready job could come next. The windows must not change during the iteration. */
  *candidates(wallMs: number): Generator<WaitingJob, void, undefined> {
    const due = this.#delayed.jobs.slice(0, this.#dueCount(wallMs)).sort(byPriority);
    let i = 0;
    for (const job of this.#ready.jobs) {
      while (i < due.length && byPriority(due[i]!, job) <= 0) yield due[i++]!;
      yield job;
    }
    if (!this.#ready.isPartial) yield* due.slice(i);
  }

  /** Starts to read the next page of a window that runs low. */
  readAhead(offeredCount: number): void {
    for (const window of [this.#ready, this.#delayed])
      if (window.canReadMore && window.jobs.length < offeredCount + readAheadCount)
        this.#tasks.run(window.readMore(this.#tasks.signal));
  }

  /**
   * Returns true while an unread due job may have a higher priority than every known job. It then
   * reads more, or moves due jobs to the ready index, which is ordered by priority.
   */
  isSortingDueJobs(wallMs: number, canWrite: boolean): boolean {
    const delayed = this.#delayed;
    if (this.#isPromoting || !delayed.isPartial || this.#dueCount(wallMs) < delayed.jobs.length)
      return this.#isPromoting;
    if (delayed.isReading) return true;
    if (delayed.canReadMore) this.#tasks.run(delayed.readMore(this.#tasks.signal));
    else if (canWrite) this.#tasks.run(this.#promote([...delayed.jobs]));
    else return false;
    return true;
  }

  find(id: string): WaitingJob | undefined {
    const hasId = (job: WaitingJob): boolean => job.id === id;
    return this.#ready.jobs.find(hasId) ?? this.#delayed.jobs.find(hasId);
  }

  /** Removes a job unless it was enqueued again after `revision`. */
  remove(job: WaitingJob, revision: number): void {
    this.#windowOf(job).remove(job.key, revision);
  }

  restore(job: WaitingJob): void {
    this.#windowOf(job).insert(job.key, job.revision, job.failedOn);
  }

  /** Removes a job if the store no longer has its index key. */
  async verify(job: WaitingJob): Promise<void> {
    const { kvs, header } = await this.#context.db.kv.get(job.key, {}, { signal: this.#tasks.signal });
    if (kvs.length === 0) this.remove(job, header.revision);
  }

  #dueCount(wallMs: number): number {
    const { jobs } = this.#delayed;
    return binarySearch(0, jobs.length, (i) => jobs[i]!.atMicros > wallMs * 1_000);
  }

  async #promote(jobs: readonly WaitingJob[]): Promise<void> {
    const { keys, store } = this.#context;
    const promote = async (job: WaitingJob): Promise<void> => {
      const { succeeded, revision } = await store.promote(job, job.failedOn);
      // The watches may lag, and the next selection must see this job.
      this.#delayed.remove(job.key, revision);
      if (succeeded) this.#ready.insert(keys.index({ ...job, state: 'ready' }), revision, job.failedOn);
    };
    this.#isPromoting = true;
    try {
      await unlessAborted(Promise.all(jobs.map(promote)), this.#tasks.signal);
    } finally {
      this.#isPromoting = false;
    }
  }

  #windowOf({ state }: WaitingJob): IndexWindow {
    return state === 'ready' ? this.#ready : this.#delayed;
  }
}
