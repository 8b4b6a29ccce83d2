/**
 * A distributed cron scheduler: each scheduled time runs in one of many processes.
 *
 * @module scheduler
 */

import { unlessAborted } from '@quorate/base';
import { ClosedError, compare, type Limits, op, type ValueSpace } from '@quorate/client';
import {
  callListener,
  checkArgumentCount,
  limitNames,
  type OptionTable,
  parseOptions,
  parseStrictOptions,
  pause,
  retryDelayMs,
  warn,
  within,
} from '@quorate/client/internal';
import type { ActiveJob, Job, JobFailure, WorkOptions } from './queue/job.ts';
import { QueueKeys } from './queue/keys.ts';
import { ProblemReports } from './queue/problem-reports.ts';
import { longestWaitMs } from './queue/scans.ts';
import type { JobOptions } from './queue/stored-job.ts';
import type { Worker } from './queue/worker.ts';
import type { AttemptCounts } from './queue/worker-session.ts';
import { Queue } from './queue.ts';
import { DueTimes, type Missed } from './scheduler/due-times.ts';
import type { RunOutcome } from './scheduler/last-outcome.ts';
import { type LastRun, lastRunKey, scheduleQueuePrefix } from './scheduler/last-run.ts';
import { OutcomeStore } from './scheduler/outcome-store.ts';
import { Planner } from './scheduler/planner.ts';
import { callLimits } from './shared/call-limits.ts';
import { checkName } from './shared/check-name.ts';
import { checkSpace } from './shared/check-space.ts';
import { storedError } from './shared/stored-error.ts';

export type { Missed } from './scheduler/due-times.ts';
export type { RunOutcome } from './scheduler/last-outcome.ts';

/** Options of a schedule. */
export interface ScheduleOptions
  extends Pick<JobOptions, 'attempts' | 'backoffMs'>,
    Pick<WorkOptions<unknown>, 'ttl' | 'attemptTimeoutMs' | 'onProblem'> {
  /** Cron expression: minute, hour, day, month and weekday, optionally preceded by seconds. */
  readonly cron: string;
  /** IANA time zone of the expression, such as `Europe/Berlin`. Default: `UTC`. */
  readonly timeZone?: string;
  /** What happens to scheduled times that were missed. Default: `once`. */
  readonly missed?: Missed;
  /** Called after each failed attempt. Default: a process warning after a run's last attempt. */
  readonly onFailed?: (failure: RunFailure) => void;
}

/** One attempt of a scheduled run. A test can pass a hand-written one to a handler. */
export interface Run extends Pick<Job<unknown>, 'attempt' | 'token' | 'signal' | 'isOwner'> {
  /** The scheduled time of this run. */
  readonly dueAt: Date;
  /** See {@link ActiveRun}. Schedules always provide it, and a hand-written run may omit it. */
  // biome-ignore lint/suspicious/noExplicitAny: no other type is both optional and callable.
  finishOps?: any;
}

/** A run as a schedule passes it to its handler. */
export interface ActiveRun extends Omit<Run, 'finishOps'>, Pick<ActiveJob<unknown>, 'finishOps'> {}

/** A failed attempt of a run. */
export interface RunFailure extends Pick<JobFailure<unknown>, 'error' | 'isDead'> {
  readonly run: Run;
}

/** The data of a run's job. */
interface DueTime {
  /** Unix time in milliseconds. */
  readonly dueMs: number;
}

const optionNames: OptionTable<ScheduleOptions> = {
  cron: true,
  timeZone: true,
  missed: ['once', 'all', 'skip'],
  attempts: 'number',
  backoffMs: 'number',
  ttl: 'number',
  attemptTimeoutMs: 'number',
  onFailed: true,
  onProblem: true,
};
/** Bounds the effect of a clock adjustment during a sleep. */
const sleepMsMax = 60_000;
/** Interval of checks whether the previous run has finished. */
const pollMs = 1_000;
/** How long `close` waits for the last outcome to be stored. */
const recordTimeoutMs = 1_000;

/**
 * Calls `run` at each scheduled time, in one of the processes that have a schedule with this name.
 * If `run` throws or its process crashes, the run is retried, possibly in another process.
 *
 * @example
 * ```ts
 * const nightly = { cron: '0 3 * * *', timeZone: 'Europe/Berlin' };
 * const report = schedule(db, 'report', nightly, ({ dueAt }) => writeReport(dueAt));
 * ```
 */
export function schedule(
  db: ValueSpace,
  name: string,
  options: ScheduleOptions,
  run: (run: ActiveRun) => unknown,
): Schedule;
export function schedule(
  db: ValueSpace,
  name: string,
  options: ScheduleOptions,
  run: (run: ActiveRun) => unknown,
  ...extra: unknown[]
): Schedule {
  checkArgumentCount('schedule(db, name, options, run)', extra);
  return new Schedule(db, name, options, run);
}

/** This process's participation in a schedule, as returned by {@link schedule}. */
export class Schedule {
  readonly #db: ValueSpace;
  readonly #name: string;
  readonly #options: ScheduleOptions;
  readonly #times: DueTimes;
  readonly #keys: QueueKeys;
  readonly #queue: Queue<DueTime>;
  readonly #worker: Worker<DueTime>;
  readonly #problems: ProblemReports;
  readonly #stop = new AbortController();
  readonly #ended: Promise<void>;
  readonly #planner: Planner;
  readonly #outcomes: OutcomeStore;
  /** Resolves when the attempts that have ended in this process are recorded. */
  #recorded: Promise<void> = Promise.resolve();

  /** @internal */
  constructor(db: ValueSpace, name: string, given: ScheduleOptions, run: (run: ActiveRun) => unknown) {
    checkSpace('a schedule', db);
    const options = parseStrictOptions('schedule', given, optionNames);
    if (typeof run !== 'function') throw new TypeError('schedule takes a function after its options');
    const { cron, timeZone = 'UTC', missed = 'once', ttl, onProblem } = options;
    this.#times = new DueTimes(cron, timeZone, missed);
    this.#db = db;
    this.#name = name;
    this.#options = options;
    this.#planner = new Planner(this.#times, db.clock.wallMs());
    const queueName = scheduleQueuePrefix + checkName('a schedule', name);
    this.#keys = new QueueKeys(queueName);
    this.#queue = new Queue(db, queueName);
    this.#outcomes = new OutcomeStore(db, this.#keys);
    this.#problems = new ProblemReports(`schedule ${name}`, onProblem);
    this.#worker = this.#queue.work((job) => run(runOf(job)), {
      ttl,
      attemptTimeoutMs: options.attemptTimeoutMs,
      onCompleted: ({ job }) => this.#record(job, 'completed'),
      onFailed: (failure) => this.#reportFailure(failure),
      onProblem,
    });
    this.#ended = this.#dispatchLoop();
    if (this.next === undefined)
      warn(`schedule ${name} will never run: no future time matches the expression '${cron}'`);
  }

  /** The next scheduled time, or undefined if there is none. */
  get next(): Date | undefined {
    const next = this.#times.next(this.#db.clock.wallMs());
    return next === undefined ? undefined : new Date(next);
  }

  /**
   * Reads how the latest attempt ended, in any process. Resolves with undefined before the first
   * one. The outcome is stored just after the attempt, so a crash or a full store can lose it.
   */
  lastOutcome(limits?: Limits): Promise<RunOutcome | undefined>;
  async lastOutcome(limits: Limits = {}, ...extra: unknown[]): Promise<RunOutcome | undefined> {
    return this.#outcomes.read(callLimits('lastOutcome(options)', limits, extra));
  }

  /**
   * Stops starting runs in this process and waits for the current one. If a limit is reached first,
   * the run's signal is aborted, another process retries the run, and the call rejects.
   */
  async close(limits: Limits = {}): Promise<void> {
    const own = parseOptions('close', limits, limitNames);
    this.#stop.abort();
    await this.#ended;
    await this.#worker.close(own);
    const waiting = within(this.#db, { timeoutMs: recordTimeoutMs }, (signal) => unlessAborted(this.#recorded, signal));
    await waiting.catch(() => undefined);
  }

  /** As {@link close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal */
  async readMetrics(limits: Limits): Promise<{ name: string; outcome: RunOutcome | undefined; waitMs: number }> {
    const [outcome, waitMs] = await Promise.all([
      this.#outcomes.read(limits),
      longestWaitMs(this.#db, this.#keys, limits),
    ]);
    return { name: this.#name, outcome, waitMs };
  }

  /** @internal */
  get attemptCounts(): AttemptCounts {
    return this.#queue.attemptCounts;
  }

  async #dispatchLoop(): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        const waitMs = await this.#dispatch(signal);
        this.#problems.report();
        await pause(this.#db.clock, waitMs, signal);
      } catch (error) {
        if (signal.aborted || error instanceof ClosedError) return;
        this.#problems.report(error);
        await pause(this.#db.clock, retryDelayMs(error), signal);
      }
    }
  }

  /** Enqueues the run that is due, if any. Returns the milliseconds until the next check. */
  async #dispatch(signal: AbortSignal): Promise<number> {
    const { clock, json, kv } = this.#db;
    const key = this.#keys.prefix + lastRunKey;
    const { value: last, revision } = await json.entry<LastRun>(key, { signal });
    const nowMs = clock.wallMs();
    const plan = this.#planner.plan(last, nowMs);
    if (plan.action === 'wait')
      return Math.min((this.#times.next(nowMs) ?? Number.POSITIVE_INFINITY) - nowMs, sleepMsMax);
    if (plan.action === 'record') {
      if (await json.put(key, plan.record, { ifRevision: revision, signal })) this.#planner.registered();
      return 0;
    }
    const { dueMs, replacedMs } = plan.record;
    const { attempts, backoffMs } = this.#options;
    // A retry that the wrong clock scheduled would block the schedule until that time.
    const previous = replacedMs !== undefined && last?.job ? await this.#queue.get(last.job, { signal }) : undefined;
    if (previous?.state === 'delayed') await this.#queue.remove(previous.id, { signal });
    const { id, ops } = this.#queue.prepare({ dueMs }, { attempts, backoffMs });
    const isFinished = last?.job === undefined ? [] : [compare.version(this.#keys.job(last.job), '=', 0)];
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
    if (replacedMs !== undefined) this.#problems.report(clockError(replacedMs));
    return 0;
  }

  #reportFailure({ job, error, isDead }: JobFailure<DueTime>): void {
    const { onFailed } = this.#options;
    this.#record(job, isDead ? 'failed' : 'retrying', error);
    if (onFailed !== undefined) callListener(onFailed, { run: runOf(job), error, isDead });
    else if (isDead) warn(`a run of schedule ${this.#name} failed its last attempt: ${error}`);
    // The next run supersedes it, and dead runs would accumulate without bound.
    if (isDead) void this.#queue.remove(job.id).catch(() => undefined);
  }

  #record({ data, attempt, token }: Job<DueTime>, status: RunOutcome['status'], error?: unknown): void {
    const atMs = this.#db.clock.wallMs();
    const lastError = status === 'completed' ? undefined : { ...storedError(error), atMs };
    // The data of an invalid job record is its text.
    const end = { status, dueMs: data?.dueMs ?? atMs, atMs, attempt, token, lastError };
    this.#recorded = this.#recorded
      .then(() => this.#outcomes.record(end))
      .catch((cause: unknown) => {
        if (!(cause instanceof ClosedError)) this.#problems.report(cause);
      });
  }
}

function clockError(lastRunMs: number): Error {
  const time = new Date(lastRunMs).toISOString();
  return new Error(`ignored the last run, which is dated in the future (${time}); check the clocks of all hosts`);
}

function runOf({ data, attempt, token, signal, isOwner, finishOps }: Job<DueTime>): ActiveRun {
  return { dueAt: new Date(data.dueMs), attempt, token, signal, isOwner, finishOps };
}
