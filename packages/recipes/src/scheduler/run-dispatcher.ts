/** Enqueues the runs of a schedule when they are due, and notices when they are overdue. */
import { debugAssert, sleep } from '@quorate/base';
import { type CallOptions, ClosedError, compare, type Limits, op } from '@quorate/client';
import { retryDelayMs } from '@quorate/client/internal';
import { longestBackoffMs } from '../queue/backoff.ts';
import { JobStore } from '../queue/job-store.ts';
import { scanEntries } from '../queue/scans.ts';
import { defaultBackoffMs } from '../queue/stored-job.ts';
import type { JobInfo } from '../queue.ts';
import type { DueTime, ScheduleContext } from './context.ts';
import { type LastRun, lastRunKey } from './last-run.ts';
import type { Participant } from './participant.ts';
import { clockSkewMaxMs, Planner } from './planner.ts';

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
/** How often a requested run is retried when another process changes the record concurrently. */
const conflictRetriesMax = 20;
/** The threshold of the alert `ScheduleFailing`. Runs often overlap the next time by less. */
const overdueMaxMs = 5 * 60_000;
/** A longer gap between two checks means that the host slept, or that the store was unavailable. */
const checkGapMaxMs = 10 * 60_000;
const overdueMessage =
  'a run is more than five minutes overdue, because an earlier run has not finished or no handler is free';
const timeoutAdvice = '; set attemptTimeoutMs if the handler can hang';

export class RunDispatcher {
  readonly #context: ScheduleContext;
  readonly #participant: Participant;
  readonly #planner: Planner;
  readonly #key: string;
  /** Since when this process has found the unfinished run ready to start. */
  #readySinceMs: number | undefined;
  /** When this process last checked for an overdue run, and when those checks last resumed after a gap. */
  #checkedMs: number | undefined;
  #resumedMs = Number.NEGATIVE_INFINITY;

  constructor(context: ScheduleContext, participant: Participant) {
    this.#context = context;
    this.#participant = participant;
    this.#planner = new Planner(context.times, context.db.clock.wallMs());
    this.#key = context.keys.prefix + lastRunKey;
  }

  /** Resolves when the signal is aborted or the client is closed. */
  async run(signal: AbortSignal): Promise<void> {
    const { db, problems } = this.#context;
    while (!signal.aborted) {
      try {
        const state = await this.#read({ signal });
        if (state.unfinished !== undefined) this.#participant.noteJob();
        this.#reportIfOverdue(state);
        const waitMs = await this.#dispatch(state, signal);
        if (this.#hasOutdatedBackoff(state)) await this.#endBackoff(signal);
        problems.clear('dispatch');
        await sleep(db.clock, problems.has('overdue') ? Math.min(waitMs, pollMs) : waitMs, signal);
      } catch (error) {
        if (signal.aborted || error instanceof ClosedError) return;
        problems.report('dispatch', error);
        await sleep(db.clock, retryDelayMs(error), signal);
      }
    }
  }

  /** Enqueues an additional run. Resolves with false if a run is unfinished. */
  async runNow(call: Limits & { readonly signal: AbortSignal }): Promise<boolean> {
    for (let i = 0; i <= conflictRetriesMax; i++) {
      const state = await this.#read(call);
      const { last, unfinished, nowMs } = state;
      if (unfinished !== undefined) return false;
      if (last === undefined) {
        await this.#create(call.signal);
        continue;
      }
      // It is not resent after a lost response, because a failed comparison would add a second run.
      if (await this.#enqueue(state, { ...last, requestedMs: nowMs }, nowMs, call)) return true;
    }
    throw new Error('the run was not enqueued, because other processes kept changing the schedule');
  }

  /** Resolves with how long a run has been waiting to be enqueued or to start, or with 0. */
  async readOverdueMs(limits: Limits): Promise<number> {
    return this.#overdueMs(await this.#read(limits));
  }

  async #read(limits: Limits): Promise<ScheduleState> {
    const { db, queue } = this.#context;
    const { value: last, revision } = await db.json.entry<LastRun>(this.#key, limits);
    const job = last?.job === undefined ? undefined : await queue.get(last.job, limits);
    const nowMs = db.clock.wallMs();
    this.#readySinceMs = job?.state === 'ready' ? (this.#readySinceMs ?? nowMs) : undefined;
    return { last, revision, unfinished: job?.state === 'dead' ? undefined : job, nowMs };
  }

  #overdueMs({ last, unfinished, nowMs }: ScheduleState): number {
    const stalledSinceMs = unfinished && this.#stalledSinceMs(unfinished, nowMs);
    const waitedMs = nowMs - Math.max(unfinished?.readyAtMs ?? nowMs, stalledSinceMs ?? 0);
    return Math.max(waitedMs, this.#planner.overdueMs(last, stalledSinceMs, nowMs));
  }

  /**
   * A run without a timeout may have hung from its start. With `missed: 'skip'`, one with a timeout
   * stalls only between attempts. A process that closes requeues it with its former time.
   */
  #stalledSinceMs({ state, error }: JobInfo<DueTime>, nowMs: number): number {
    const { hasTimeout, times } = this.#context;
    if (!hasTimeout || times.missed !== 'skip') return 0;
    return state === 'delayed' ? (error?.atMs ?? 0) : (this.#readySinceMs ?? nowMs);
  }

  /** If no run is unfinished, the overdue one is enqueued next, or that error is the problem. */
  #reportIfOverdue(state: ScheduleState): void {
    const { problems, hasTimeout } = this.#context;
    const { unfinished, nowMs } = state;
    // The handler is not to blame for time in which it could not run.
    if (Math.abs(nowMs - (this.#checkedMs ?? nowMs)) > checkGapMaxMs) this.#resumedMs = nowMs;
    this.#checkedMs = nowMs;
    if (this.#overdueMs(state) <= overdueMaxMs) problems.clear('overdue');
    else if (unfinished !== undefined && nowMs - this.#resumedMs > overdueMaxMs)
      problems.report('overdue', new Error(overdueMessage + (hasTimeout ? '' : timeoutAdvice)));
  }

  /** Enqueues the run that is due, if any. Returns the milliseconds until the next check. */
  async #dispatch(state: ScheduleState, signal: AbortSignal): Promise<number> {
    const { db, queue, times, problems } = this.#context;
    const { json } = db;
    const { last, revision, unfinished, nowMs } = state;
    const key = this.#key;
    if (last === undefined) {
      await this.#create(signal);
      return 0;
    }
    const plan = this.#planner.plan(last, nowMs);
    if (plan.action === 'wait') return Math.min((times.next(nowMs) ?? Number.POSITIVE_INFINITY) - nowMs, sleepMsMax);
    if (plan.action === 'record') {
      debugAssert(plan.record.job === last.job, 'change of expression forgets the unfinished run');
      if (await json.put(key, plan.record, { ifRevision: revision, signal })) this.#planner.registered();
      return 0;
    }
    const { dueMs, replacedMs } = plan.record;
    const isRepeated = dueMs <= last.dueMs;
    debugAssert(!isRepeated || replacedMs !== undefined, 'scheduled time is enqueued twice');
    debugAssert(dueMs <= nowMs, 'run is enqueued before its time');
    // A retry that the wrong clock scheduled would block the schedule until that time.
    if (replacedMs !== undefined && unfinished?.state === 'delayed') await queue.remove(unfinished.id, { signal });
    // Safe to retry: once this has taken effect, the revision no longer matches.
    if (!(await this.#enqueue(state, plan.record, dueMs, { signal, retry: 'always' }))) {
      // Another process was faster, or the previous run has not finished.
      this.#planner.blocked(nowMs);
      return pollMs;
    }
    if (replacedMs !== undefined) problems.report('dispatch', clockError(replacedMs));
    return 0;
  }

  /** Only a registered process creates the record, so a delayed write cannot undo a removal. */
  async #create(signal: AbortSignal): Promise<void> {
    const { db } = this.#context;
    const isRegistered = await this.#participant.registration.write(signal);
    // The clock is read after registering, so runs from before a removal of the schedule are not repeated.
    const plan = this.#planner.plan(undefined, db.clock.wallMs());
    const success = [op.put(this.#key, JSON.stringify(plan.record))];
    const conditions = [compare.version(this.#key, '=', 0), isRegistered];
    if ((await db.kv.txn({ compare: conditions, success }, { signal })).succeeded) this.#planner.registered();
  }

  /** Adds a run and stores its record, unless the state has changed or a run is unfinished. */
  async #enqueue(state: ScheduleState, record: LastRun, dueMs: number, call: CallOptions): Promise<boolean> {
    const { db, keys, queue, retries } = this.#context;
    const { last, revision } = state;
    const key = this.#key;
    const { id, ops } = queue.prepare({ dueMs }, retries);
    const isFinished = last?.job === undefined ? [] : [compare.version(keys.job(last.job), '=', 0)];
    const { succeeded } = await db.kv.txn(
      {
        compare: [compare.modRevision(key, '=', revision), ...isFinished],
        success: [op.put(key, JSON.stringify({ ...record, job: id })), ...ops],
      },
      call,
    );
    if (succeeded) this.#participant.wake();
    return succeeded;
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
