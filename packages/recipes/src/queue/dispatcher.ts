/** Watches the waiting jobs, and claims as many as the executor has free slots for. */
import { unlessAborted } from '@quorate/base';
import { isNoSpace, pause } from '@quorate/client/internal';
import type { Executor } from './executor.ts';
import { IndexWindow, type WaitingJob } from './index-window.ts';
import { type Selection, selectJobs } from './job-selection.ts';
import type { WorkerRegistry } from './worker-registry.ts';
import type { WorkerContext, WorkerSession } from './worker-session.ts';

/** Bounds a wait for a delayed job, in case the system clock is adjusted. */
const waitMaxMs = 10_000;
/** Gives the watches time to show why a claim was blocked. */
const blockedPauseMs = 100;

export class Dispatcher<Data> {
  readonly #context: WorkerContext<Data>;
  readonly #session: WorkerSession<Data>;
  readonly #registry: WorkerRegistry<Data>;
  readonly #executor: Executor<Data>;
  readonly #ready: IndexWindow;
  readonly #delayed: IndexWindow;
  /** When another worker last won a race for a job, which shows that the others are keeping up. */
  #lostRaceMs = Number.NEGATIVE_INFINITY;

  constructor(
    context: WorkerContext<Data>,
    session: WorkerSession<Data>,
    registry: WorkerRegistry<Data>,
    executor: Executor<Data>,
  ) {
    this.#context = context;
    this.#session = session;
    this.#registry = registry;
    this.#executor = executor;
    const wake = (): void => executor.wakeup.notify();
    this.#ready = new IndexWindow(context.db, context.keys, 'ready', wake);
    this.#delayed = new IndexWindow(context.db, context.keys, 'delayed', wake);
  }

  /** Starts loops that run until the signal is aborted or a request fails. */
  start(signal: AbortSignal): Promise<void>[] {
    return [this.#ready.follow(signal), this.#delayed.follow(signal), this.#dispatch(signal)];
  }

  async #dispatch(signal: AbortSignal): Promise<void> {
    const { db, keys } = this.#context;
    const { wakeup } = this.#executor;
    const paused = await db.text.follow(keys.paused, { exact: true, signal, onChange: () => wakeup.notify() });
    while (!signal.aborted) {
      const slots = this.#executor.freeSlots;
      if (slots <= 0 || paused.size > 0 || !this.#ready.isLoaded || !this.#delayed.isLoaded) await wakeup.wait(signal);
      else await this.#step(slots, signal);
    }
  }

  async #step(slots: number, signal: AbortSignal): Promise<void> {
    const [ready, delayed] = [this.#ready, this.#delayed];
    const wallMs = this.#context.db.clock.wallMs();
    const next = delayed.jobs.find(({ atMicros }) => atMicros > wallMs * 1_000);
    const due = next === undefined ? delayed.jobs : delayed.jobs.slice(0, delayed.jobs.indexOf(next));
    if (next === undefined && delayed.isPartial) {
      // An unread due job may have a higher priority than every known job.
      if (delayed.canReadMore) return delayed.readMore(signal);
      if (!this.#session.isFull) return this.#promote([...due], signal);
    }
    if (ready.jobs.length === 0 && ready.canReadMore) return ready.readMore(signal);
    const { jobs, wantsMore, waitMs } = this.#select(due, slots, wallMs);
    if (wantsMore && ready.canReadMore) return ready.readMore(signal);
    if (jobs.length > 0) return this.#claim(jobs, signal);
    const dueInMs = next === undefined ? Number.POSITIVE_INFINITY : Math.min(next.atMicros / 1_000 - wallMs, waitMaxMs);
    return this.#executor.wakeup.wait(signal, Math.min(waitMs, dueInMs));
  }

  #select(due: readonly WaitingJob[], slots: number, wallMs: number): Selection {
    const nowMs = this.#context.db.clock.nowMs();
    const candidates = due.length === 0 ? this.#ready.jobs : [...due, ...this.#ready.jobs].sort(byPriority);
    return selectJobs(candidates, slots, this.#registry.position, ({ state, atMicros, seenMs }) =>
      Math.max(state === 'ready' ? seenMs - nowMs : atMicros / 1_000 - wallMs, this.#lostRaceMs - nowMs),
    );
  }

  async #claim(jobs: readonly WaitingJob[], signal: AbortSignal): Promise<void> {
    const { clock } = this.#context.db;
    const claims = jobs.map((job) => {
      this.#windowOf(job).remove(job.key);
      const claiming = this.#session.claim(job);
      this.#executor.start(this.#session, claiming);
      return claiming;
    });
    const results = await unlessAborted(Promise.all(claims), signal);
    if (results.includes('taken')) this.#lostRaceMs = clock.nowMs();
    const blocked = jobs.filter((_, i) => results[i] === 'blocked');
    for (const job of blocked) this.#windowOf(job).insert(job.key);
    if (blocked.length > 0) await pause(clock, blockedPauseMs, signal);
  }

  async #promote(jobs: readonly WaitingJob[], signal: AbortSignal): Promise<void> {
    const { keys, store } = this.#context;
    try {
      await unlessAborted(Promise.all(jobs.map((job) => store.promote(job))), signal);
      // The watches may lag, and the next selection must see these jobs.
      for (const job of jobs) {
        this.#delayed.remove(job.key);
        this.#ready.insert(keys.index({ ...job, state: 'ready' }));
      }
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      this.#session.markFull(error);
    }
  }

  #windowOf({ state }: WaitingJob): IndexWindow {
    return state === 'ready' ? this.#ready : this.#delayed;
  }
}

function byPriority(a: WaitingJob, b: WaitingJob): number {
  return b.priority - a.priority || a.atMicros - b.atMicros;
}
