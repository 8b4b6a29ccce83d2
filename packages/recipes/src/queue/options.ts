/** Validates the arguments of queues and workers. */
import { inspect } from 'node:util';
import { checkDelay, type OptionTable, parseOptions } from '@quorate/client/internal';
import type { QueueOptions, WorkOptions } from './job.ts';
import { type JobState, jobStates, priorityMax } from './keys.ts';
import type { JobOptions } from './stored-job.ts';

export const defaultNames: OptionTable<JobOptions> = {
  priority: 'number',
  delayMs: 'number',
  attempts: 'number',
  backoffMs: 'number',
  attemptTimeoutMs: 'number',
  keepResultMs: 'number',
};

export const jobNames: OptionTable<JobOptions & { readonly id: string }> = { id: true, ...defaultNames };

const queueNames: OptionTable<QueueOptions> = {
  defaultJobOptions: true,
  keepDeadMs: 'number',
  keepDeadCount: 'number',
  keepCompletedMs: 'number',
  keepCompletedCount: 'number',
};

const workNames: OptionTable<WorkOptions<unknown>> = {
  concurrency: 'number',
  ttl: 'number',
  attemptTimeoutMs: 'number',
  waitForTimedOutHandlers: 'flag',
  onCompleted: 'callback',
  onFailed: 'callback',
  onProblem: 'callback',
};

/** Throws RangeError for a value that is out of range. */
export function checkJobOptions(options: JobOptions): void {
  const { priority = 0, delayMs = 0, attempts = 1, backoffMs = 0, keepResultMs = 0 } = options;
  if (!Number.isInteger(priority) || Math.abs(priority) > priorityMax)
    throw new RangeError(
      `priority must be an integer from ${-priorityMax} to ${priorityMax}, not ${inspect(priority)}`,
    );
  if (!Number.isInteger(attempts) || attempts < 1)
    throw new RangeError(`attempts must be an integer above 0, not ${inspect(attempts)}`);
  checkDelay(delayMs);
  checkDuration('backoffMs', backoffMs);
  checkDuration('keepResultMs', keepResultMs);
  checkAttemptTimeout(options);
}

/** Throws TypeError or RangeError for an unknown or invalid option. */
export function parseQueueOptions(given: QueueOptions): QueueOptions {
  const options = parseOptions('new Queue(db, name, options)', given, queueNames);
  for (const name of ['keepDeadMs', 'keepCompletedMs'] as const) checkDuration(name, options[name] ?? 0);
  for (const name of ['keepDeadCount', 'keepCompletedCount'] as const) {
    const count = options[name] ?? 0;
    if (!Number.isInteger(count) || count < 0)
      throw new RangeError(`${name} must be an integer of 0 or more, not ${inspect(count)}`);
  }
  if (options.defaultJobOptions === undefined) return options;
  const defaultJobOptions = parseOptions('defaultJobOptions', options.defaultJobOptions, defaultNames);
  checkJobOptions(defaultJobOptions);
  return { ...options, defaultJobOptions };
}

/** Throws TypeError or RangeError for an unknown or invalid option. */
export function parseWorkOptions<Data>(given: WorkOptions<Data>): WorkOptions<Data> {
  const options = parseOptions('work', given, workNames);
  const { concurrency = 1 } = options;
  if (!(concurrency >= 1)) throw new RangeError(`concurrency must be 1 or more, not ${inspect(concurrency)}`);
  checkAttemptTimeout(options);
  return options;
}

export function checkDuration(name: string, value: number): void {
  if (Number.isFinite(value) && value >= 0) return;
  throw new RangeError(`${name} must be a number of milliseconds, not ${inspect(value)}`);
}

export function checkState(state: JobState): void {
  if (jobStates.includes(state)) return;
  const hint = (state as string) === 'completed' ? '; use queue.history for completed jobs' : '';
  throw new TypeError(`state must be one of ${jobStates.join(', ')}, not ${inspect(state)}${hint}`);
}

/** Returns the id. Throws TypeError unless it is a string. */
export function checkJobId(id: unknown): string {
  if (typeof id === 'string') return id;
  throw new TypeError(`id must be a string, not ${inspect(id, { depth: 0 })}`);
}

function checkAttemptTimeout({ attemptTimeoutMs = 1 }: Pick<JobOptions, 'attemptTimeoutMs'>): void {
  if (typeof attemptTimeoutMs === 'number' && attemptTimeoutMs > 0) return;
  throw new RangeError(`attemptTimeoutMs must be a number of milliseconds above 0, not ${inspect(attemptTimeoutMs)}`);
}
