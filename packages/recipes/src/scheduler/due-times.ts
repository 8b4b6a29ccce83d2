/** Evaluates the cron expression of a schedule. */
import { Cron } from 'croner';

/**
 * What happens to scheduled times that pass while no process is running or the previous run has
 * not finished. `once`: a single run makes up for all of them. `all`: each gets its own run, in
 * order. `skip`: they are dropped.
 */
export type Missed = 'once' | 'all' | 'skip';

export class DueTimes {
  readonly cron: string;
  readonly timeZone: string;
  readonly missed: Missed;
  readonly #parsed: Cron;

  /** Throws for an invalid expression or an unknown time zone. */
  constructor(cron: string, timeZone: string, missed: Missed) {
    this.cron = cron;
    this.timeZone = timeZone;
    this.missed = missed;
    this.#parsed = new Cron(cron, { timezone: timeZone });
    this.next(0);
  }

  /** Returns the first scheduled time after `ms`, if there is one. */
  next(ms: number): number | undefined {
    return this.#parsed.nextRun(new Date(ms))?.getTime();
  }

  /** Returns the scheduled time in (afterMs, nowMs] that should run now, if there is one. */
  due(afterMs: number, nowMs: number): number | undefined {
    const first = this.next(afterMs);
    if (first === undefined || first > nowMs) return undefined;
    if (this.missed === 'all') return first;
    return this.#parsed.previousRuns(1, new Date(nowMs + 1))[0]?.getTime() ?? first;
  }
}
