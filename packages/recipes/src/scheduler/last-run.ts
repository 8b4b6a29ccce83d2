/** The stored state of a schedule. Browsers import this module too. */

/** The queue that runs a schedule is named after it, with this prefix. */
export const scheduleQueuePrefix = 'schedule:';
/** The key of the record, relative to the prefix of that queue. */
export const lastRunKey = 'last-run';

/** The records of releases before 0.10.0 have only `dueMs` and `job`. All times are Unix milliseconds. */
export interface LastRun {
  /** Scheduled time of the last run, or when the current expression took effect. */
  readonly dueMs: number;
  /** Job id of the last run. */
  readonly job?: string | undefined;
  /** Set if that run was requested instead of scheduled. A request leaves `dueMs` unchanged. */
  readonly requestedMs?: number | undefined;
  readonly cron?: string | undefined;
  readonly timeZone?: string | undefined;
  /** The scheduled time after `dueMs`, for monitoring. */
  readonly nextMs?: number | undefined;
  /** The `dueMs` in the future that this record replaced. */
  readonly replacedMs?: number | undefined;
}
