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
const clockSkewMaxMs = 5 * 60_000;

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

  plan(last: LastRun | undefined, nowMs: number): Plan {
    // This host's own clock may have been set back.
    if (this.#seenMs > nowMs + clockSkewMaxMs) this.#seenMs = nowMs;
    this.#startedMs = Math.min(this.#startedMs, nowMs);
    this.#activeSinceMs = Math.min(this.#activeSinceMs, nowMs);
    if (last === undefined) return { action: 'record', record: this.#record(nowMs) };

    const isPlausible = (ms: number | undefined): ms is number => ms !== undefined && ms <= nowMs + clockSkewMaxMs;
    this.#seenMs = Math.max(this.#seenMs, ...[last.dueMs, last.replacedMs].filter(isPlausible));
    const isFuture = !isPlausible(last.dueMs);
    // Times of an expression cannot have been missed before any process had it.
    const hasHistory = !isFuture && this.#hasOwnExpression(last);
    const doneMs = hasHistory ? this.#seenMs : Math.max(this.#seenMs, this.#startedMs);

    // Registering only once keeps old and new processes from overwriting each other in a loop.
    if (last.cron === this.#times.cron && last.timeZone === this.#times.timeZone) this.#isRegistered = true;
    if (!this.#isRegistered && !isFuture)
      return { action: 'record', record: { ...this.#record(doneMs), job: last.job } };

    const afterMs = this.#times.missed === 'skip' ? Math.max(doneMs, this.#activeSinceMs) : doneMs;
    const dueMs = this.#times.due(afterMs, nowMs);
    if (dueMs === undefined) return { action: 'wait' };
    return { action: 'run', record: { ...this.#record(dueMs), replacedMs: isFuture ? last.dueMs : undefined } };
  }

  /** Notes that a `record` plan was stored. */
  registered(): void {
    this.#isRegistered = true;
  }

  /** Notes that a run could not start. With `missed: 'skip'`, it is not tried again. */
  blocked(nowMs: number): void {
    this.#activeSinceMs = nowMs;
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
