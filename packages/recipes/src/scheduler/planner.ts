/**
 * Decides from the stored record what one process of a schedule does next. Processes may disagree
 * on the expression, during a deploy, and on the time, when a clock is wrong.
 */
import type { DueTimes } from './due-times.ts';
import type { LastRun } from './last-run.ts';

export type Plan =
  | { readonly action: 'wait' }
  /** Stores the record without starting a run. */
  | { readonly action: 'record'; readonly record: LastRun }
  /** Starts the run for `record.dueMs`, unless the previous one has not finished. */
  | { readonly action: 'run'; readonly record: LastRun };

/** A last run that is further in the future than this is ignored, because some clock is wrong. */
export const clockSkewMaxMs: number = 5 * 60_000;

export class Planner {
  readonly #times: DueTimes;
  /** When this process started, or last found the previous run unfinished. */
  #activeSinceMs: number;
  #startedMs: number;
  /** The latest run seen. It prevents repeats after a host with a slow clock rewinds the record. */
  #seenMs = 0;
  #isRegistered = false;

  constructor(times: DueTimes, nowMs: number) {
    this.#times = times;
    this.#startedMs = nowMs;
    this.#activeSinceMs = nowMs;
  }

  /** Without a stored record, the plan is always to store the first one. */
  plan(last: undefined, nowMs: number): Exclude<Plan, { action: 'wait' }>;
  plan(last: LastRun | undefined, nowMs: number): Plan;
  plan(last: LastRun | undefined, nowMs: number): Plan {
    const doneMs = this.#doneMs(last, nowMs);
    if (last === undefined) return { action: 'record', record: this.#record(nowMs) };
    const isFuture = !isPlausible(last.dueMs, nowMs);

    // Registering only once keeps old and new processes from overwriting each other in a loop.
    if (last.cron === this.#times.cron && last.timeZone === this.#times.timeZone) this.#isRegistered = true;
    if (!this.#isRegistered && !isFuture)
      return { action: 'record', record: { ...this.#record(doneMs), job: last.job } };

    const dueMs = this.#times.due(this.#skippedMs(doneMs), nowMs);
    if (dueMs === undefined) return { action: 'wait' };
    return { action: 'run', record: { ...this.#record(dueMs), replacedMs: isFuture ? last.dueMs : undefined } };
  }

  /**
   * Returns how long ago the first scheduled time without a run was, or 0. Times that
   * `missed: 'skip'` has dropped count only after `stalledSinceMs`, which is undefined if no run is
   * unfinished.
   */
  overdueMs(last: LastRun | undefined, stalledSinceMs: number | undefined, nowMs: number): number {
    const doneMs = this.#doneMs(last, nowMs);
    return Math.max(0, nowMs - (this.#times.next(this.#skippedMs(doneMs, stalledSinceMs)) ?? nowMs));
  }

  /** Notes that a `record` plan was stored. */
  registered(): void {
    this.#isRegistered = true;
  }

  /** Notes that a run could not start. With `missed: 'skip'`, it is not tried again. */
  blocked(nowMs: number): void {
    this.#activeSinceMs = nowMs;
  }

  /** Returns the time up to which no run is owed. */
  #doneMs(last: LastRun | undefined, nowMs: number): number {
    // This host's own clock may have been set back.
    if (!isPlausible(this.#seenMs, nowMs)) this.#seenMs = nowMs;
    this.#startedMs = Math.min(this.#startedMs, nowMs);
    this.#activeSinceMs = Math.min(this.#activeSinceMs, nowMs);
    for (const ms of [last?.dueMs, last?.replacedMs])
      if (ms !== undefined && isPlausible(ms, nowMs)) this.#seenMs = Math.max(this.#seenMs, ms);
    // A new or changed cron expression has no missed runs from before this process started.
    const hasHistory = last !== undefined && isPlausible(last.dueMs, nowMs) && this.#hasOwnExpression(last);
    return hasHistory ? this.#seenMs : Math.max(this.#seenMs, this.#startedMs);
  }

  /** Advances `doneMs` past the times that `missed: 'skip'` has dropped. */
  #skippedMs(doneMs: number, droppedUntilMs: number = this.#activeSinceMs): number {
    return this.#times.missed === 'skip' ? Math.max(doneMs, droppedUntilMs) : doneMs;
  }

  #hasOwnExpression({ cron, timeZone, job, dueMs }: LastRun): boolean {
    if (cron !== undefined) return cron === this.#times.cron && timeZone === this.#times.timeZone;
    // An earlier release wrote the record. Its last run is the only evidence of its expression.
    return job === undefined || this.#times.next(dueMs - 1) === dueMs;
  }

  #record(dueMs: number): LastRun {
    const { cron, timeZone } = this.#times;
    return { dueMs, cron, timeZone, nextMs: this.#times.next(dueMs) };
  }
}

function isPlausible(ms: number, nowMs: number): boolean {
  return ms <= nowMs + clockSkewMaxMs;
}
