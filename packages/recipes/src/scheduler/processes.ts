/** The keys that show which processes declare a schedule. Browsers import this module too. */
import type { QueueKeys } from '../queue/keys.ts';
import type { JobOptions } from '../queue/stored-job.ts';

/** The JSON value of a key under `process/`. A run that the dashboard requests gets these options. */
export type RetryOptions = Pick<JobOptions, 'attempts' | 'backoffMs'>;

export function processPrefix(keys: QueueKeys): string {
  return `${keys.prefix}process/`;
}

/**
 * Returns the prefixes that must be empty to remove a schedule. A process that is closing during a
 * run only has a worker.
 */
export function inUsePrefixes(keys: QueueKeys): string[] {
  return [processPrefix(keys), keys.list('worker')];
}
