/** Builds the transaction with which the dashboard requests a run. It uses no Node.js API. */
import type { PlainTxn } from '../queue/admin-txns.ts';
import type { QueueKeys } from '../queue/keys.ts';
import { defaultAttempts, defaultBackoffMs, type StoredJob } from '../queue/stored-job.ts';
import { type LastRun, lastRunKey } from './last-run.ts';
import type { RetryOptions } from './processes.ts';

export interface RunRequest extends RetryOptions {
  /** A new job id. */
  readonly id: string;
  readonly nowMs: number;
}

/** Enqueues a run, unless the record has changed since `modRevision` or its run is unfinished. */
export function requestRunTxn(keys: QueueKeys, last: LastRun, modRevision: number, request: RunRequest): PlainTxn {
  const { id, nowMs, attempts = defaultAttempts, backoffMs = defaultBackoffMs } = request;
  const key = keys.prefix + lastRunKey;
  const place = keys.index({ state: 'ready', priority: 0, atMicros: nowMs * 1_000, id });
  const job: StoredJob<unknown> = { data: { dueMs: nowMs }, priority: 0, attempts, backoffMs, failed: 0, place };
  const isFinished = last.job === undefined ? [] : [{ key: keys.job(last.job), modRevision: 0 }];
  return {
    unchanged: [{ key, modRevision }, ...isFinished],
    deletes: [],
    puts: [
      { key, value: JSON.stringify({ ...last, job: id, requestedMs: nowMs } satisfies LastRun) },
      { key: keys.job(id), value: JSON.stringify(job) },
      { key: place, value: '' },
    ],
  };
}
