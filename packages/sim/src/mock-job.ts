/** A factory for the jobs that applications pass to a handler in their unit tests. */
import { compare } from '@quorate/client';
import { checkDelay, encodeJson, errorText, type OptionTable, parseOptions, warnOnce } from '@quorate/client/internal';
import type { Job } from '@quorate/recipes/queue';

/** The members of a {@link MockJob} that a test can set. */
export interface MockJobMembers<Data> {
  readonly data: Data;
  /** Default: `test-job`. */
  readonly id?: string | undefined;
  /** Default: 1. */
  readonly attempt?: number | undefined;
  /** Default: 1. */
  readonly token?: number | undefined;
  /** Once it is aborted, the attempt no longer owns the job. Default: never aborted. */
  readonly signal?: AbortSignal | undefined;
}

/** A job that records what its handler asked for. */
export interface MockJob<Data> extends Job<Data> {
  /** The delay of the last call of `snooze`, or undefined if there was none. */
  readonly snoozedMs: number | undefined;
  /** The values that `updateProgress` has published, oldest first. */
  readonly progressUpdates: readonly unknown[];
  /** The data that the next attempt would get. Only `updateData` changes it. */
  readonly storedData: Data;
}

const memberNames: OptionTable<MockJobMembers<unknown>> = {
  data: 'verbatim',
  id: true,
  attempt: 'number',
  token: 'number',
  signal: 'signal',
};

/**
 * Creates a job for a unit test of a handler, without a queue. As in a queue, data and progress
 * pass through JSON. `isOwner()` holds in any store until the signal is aborted, and `finishOps()`
 * is empty.
 *
 * @example
 * ```ts
 * const job = mockJob({ data: { page: 1 } });
 * await importPage(job);
 * assert.deepEqual(job.storedData, { page: 2 });
 * ```
 */
export function mockJob<Data>(members: MockJobMembers<Data>): MockJob<Data> {
  const given = parseOptions('mockJob', members, memberNames);
  const { data, id = 'test-job', attempt = 1, token = 1, signal = new AbortController().signal } = given;
  const job = {
    id,
    data: throughJson(data),
    attempt,
    token,
    signal,
    snoozedMs: undefined as number | undefined,
    progressUpdates: [] as unknown[],
    storedData: throughJson(data),
    isOwner: () => compare.version(`mock-job/${id}`, signal.aborted ? '>' : '=', 0),
    finishOps: () => [],
    snooze: (delayMs: number): void => {
      checkDelay(delayMs);
      job.snoozedMs = Math.max(delayMs, 0);
    },
    updateProgress: async (progress: unknown): Promise<boolean> => {
      if (signal.aborted) return false;
      try {
        job.progressUpdates.push(JSON.parse(encodeJson(progress, 'progress')));
        return true;
      } catch (error) {
        warnOnce(`the progress of a mock job was not stored: ${errorText(error)}`);
        return false;
      }
    },
    updateData: async (next: Data): Promise<boolean> => {
      if (signal.aborted) return false;
      job.storedData = throughJson(next);
      job.data = next;
      return true;
    },
  };
  return job;
}

function throughJson<Data>(data: Data): Data {
  return JSON.parse(encodeJson({ data }, 'job')).data;
}
