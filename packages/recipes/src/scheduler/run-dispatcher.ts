/** Enqueues the runs of a schedule when they are due, and notices when they are overdue. */
import { ClosedError, compare, type Limits, op, type ValueSpace } from '@quorate/client';
import { pause, retryDelayMs } from '@quorate/client/internal';
import { longestBackoffMs } from '../queue/backoff.ts';
import { JobStore } from '../queue/job-store.ts';
import type { QueueKeys } from '../queue/keys.ts';
import type { ProblemReports } from '../queue/problem-reports.ts';
import { scanEntries } from '../queue/scans.ts';
import { defaultBackoffMs, type JobOptions } from '../queue/stored-job.ts';
import type { JobInfo, Queue } from '../queue.ts';
import type { DueTimes } from './due-times.ts';
import { type LastRun, lastRunKey } from './last-run.ts';
import { clockSkewMaxMs, Planner } from './planner.ts';

/** The data of a run's job. */
export interface DueTime {
  /** Unix time in milliseconds. */
  readonly dueMs: number;
}

/** What all parts of a schedule share. */
export interface ScheduleContext {
  readonly db: ValueSpace;
  readonly keys: QueueKeys;
  readonly queue: Queue<DueTime>;
  readonly times: DueTimes;
  readonly retries: Pick<JobOptions, 'attempts' | 'backoffMs'>;
  readonly problems: ProblemReports<'dispatch' | 'overdue' | 'outcome' | 'worker'>;
}

/** The stored state of a schedule, as it was read. */
interface ScheduleState {
  readonly last: LastRun | undefined;
  /** The mod revision of `last`. */
  readonly revision: number;
  /** The job of the last run, while it is waiting or active. */
  readonly unfinished: JobInfo<DueTime> | undefined;
  readonly nowMs: number;
}

/** Bounds the effect of a clock adjustment during a sleep. */
const sleepMsMax = 60_000;
/** Interval of checks whether the previous run has finished. */
const pollMs = 1_000;
/** The threshold of the alert `ScheduleFailing`. Runs often overlap the next time by less. */
const overdueMaxMs = 5 * 60_000;
const overdueMessage =
  'a run is more than five minutes overdue, because an earlier run has not finished or no handler is free; ' +
  'set attemptTimeoutMs if the handler can hang';

export class RunDispatcher {
  readonly #context: ScheduleContext;
  readonly #planner: Planner;
  readonly #key: string;

  constructor(context: ScheduleContext) {
    this.#context = context;
    this.#planner = new Planner(context.times, context.db.clock.wallMs());
    this.#key = context.keys.prefix + lastRunKey;
  }

  /** Resolves when the signal is aborted or the client is closed. */
  async run(signal: AbortSignal): Promise<void> {
    const { db, problems } = this.#context;
    while (!signal.aborted) {
      try {
        const state = await this.#read({ signal });
        this.#reportIfOverdue(state);
        const waitMs = await this.#dispatch(state, signal);
        if (this.#hasOutdatedBackoff(state)) await this.#endBackoff(signal);
        problems.clear('dispatch');
        await pause(db.clock, problems.has('overdue') ? Math.min(waitMs, pollMs) : waitMs, signal);
      } catch (error) {
        if (signal.aborted || error instanceof ClosedError) return;
        problems.report('dispatch', error);
        await pause(db.clock, retryDelayMs(error), signal);
      }
    }
  }

  /** Resolves with how long a run has been waiting to be enqueued or to start, or with 0. */
  async readOverdueMs(limits: Limits): Promise<number> {
    return this.#overdueMs(await this.#read(limits));
  }

  async #read(limits: Limits): Promise<ScheduleState> {
    const { db, queue } = this.#context;
    const { value: last, revision } = await db.json.entry<LastRun>(this.#key, limits);
    const job = last?.job === undefined ? undefined : await queue.get(last.job, limits);
    return { last, revision, unfinished: job?.state === 'dead' ? undefined : job, nowMs: db.clock.wallMs() };
  }

  #overdueMs({ last, unfinished, nowMs }: ScheduleState): number {
    const waitedMs = nowMs - (unfinished?.readyAtMs ?? nowMs);
    return Math.max(waitedMs, this.#planner.overdueMs(last, unfinished !== undefined, nowMs));
  }

  /** If no run is unfinished, the overdue one is enqueued next, or that error is the problem. */
  #reportIfOverdue(state: ScheduleState): void {
    const { problems } = this.#context;
    if (this.#overdueMs(state) <= overdueMaxMs) problems.clear('overdue');
    else if (state.unfinished !== undefined) problems.report('overdue', new Error(overdueMessage));
  }

  /** Enqueues the run that is due, if any. Returns the milliseconds until the next check. */
  async #dispatch({ last, revision, unfinished, nowMs }: ScheduleState, signal: AbortSignal): Promise<number> {
    const { db, keys, queue, times, retries, problems } = this.#context;
    const { json, kv } = db;
    const key = this.#key;
    const plan = this.#planner.plan(last, nowMs);
    if (plan.action === 'wait') return Math.min((times.next(nowMs) ?? Number.POSITIVE_INFINITY) - nowMs, sleepMsMax);
    if (plan.action === 'record') {
      if (await json.put(key, plan.record, { ifRevision: revision, signal })) this.#planner.registered();
      return 0;
    }
    const { dueMs, replacedMs } = plan.record;
    // A retry that the wrong clock scheduled would block the schedule until that time.
    if (replacedMs !== undefined && unfinished?.state === 'delayed') await queue.remove(unfinished.id, { signal });
    const { id, ops } = queue.prepare({ dueMs }, retries);
    const isFinished = last?.job === undefined ? [] : [compare.version(keys.job(last.job), '=', 0)];
    // Safe to retry: once this has taken effect, the revision no longer matches.
    const { succeeded } = await kv.txn(
      {
        compare: [compare.modRevision(key, '=', revision), ...isFinished],
        success: [op.put(key, JSON.stringify({ ...plan.record, job: id })), ...ops],
      },
      { signal, retry: 'always' },
    );
    if (!succeeded) {
      // Another process was faster, or the previous run has not finished.
      this.#planner.blocked(nowMs);
      return pollMs;
    }
    if (replacedMs !== undefined) problems.report('dispatch', clockError(replacedMs));
    return 0;
  }

  /** Detects a retry that was scheduled by a clock that was ahead, or with a longer `backoffMs`. */
  #hasOutdatedBackoff({ last, unfinished, nowMs }: ScheduleState): boolean {
    if (unfinished?.state !== 'delayed' || last!.dueMs > nowMs) return false;
    const { backoffMs = defaultBackoffMs } = this.#context.retries;
    return unfinished.readyAtMs! > nowMs + longestBackoffMs(backoffMs, unfinished.attempts) + clockSkewMaxMs;
  }

  async #endBackoff(signal: AbortSignal): Promise<void> {
    const { db, keys } = this.#context;
    const store = new JobStore(db, keys, signal);
    for await (const entries of scanEntries(db, keys, 'delayed', { signal }))
      for (const { key } of entries) await store.promote({ ...keys.parseIndex(key)!, key });
  }
}

function clockError(lastRunMs: number): Error {
  const time = new Date(lastRunMs).toISOString();
  return new Error(`ignored the last run, which is dated in the future (${time}); check the clocks of all hosts`);
}
