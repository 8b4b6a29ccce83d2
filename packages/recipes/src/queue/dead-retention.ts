/** Deletes the dead jobs that exceed the age or the count that a queue keeps. */
import { sleep } from '@quorate/base';
import { ClosedError, type KeyValue } from '@quorate/client';
import { retryDelayMs, TxnBatcher } from '@quorate/client/internal';
import { decodeJob } from './stored-job.ts';
import type { WorkerContext } from './worker-session.ts';

/** Bounds the rate of passes, each of which makes the server sort the dead jobs. */
const intervalMinMs = 1_000;
const intervalMaxMs = 60_000;
const pageSize = 1_000;
/** Records can be large, so they are read in small groups. */
const recordGroupSize = 20;

/** Runs until the signal is aborted or the client is closed. Other failures are only reported. */
export async function enforceRetention<Data>(context: WorkerContext<Data>, signal: AbortSignal): Promise<void> {
  const { db, retention, deaths, problems } = context;
  const intervalMs = Math.min(retention.keepDeadMs ?? intervalMaxMs, intervalMaxMs);
  while (!signal.aborted) {
    const next = deaths.waitAtMost(db.clock, Math.max(intervalMs, intervalMinMs), signal);
    try {
      let hasMore = true;
      while (hasMore && !signal.aborted) hasMore = await deleteOldest(context, signal);
      problems.clear('retention');
      await Promise.all([next, sleep(db.clock, intervalMinMs, signal)]);
    } catch (error) {
      if (signal.aborted || error instanceof ClosedError) throw error;
      problems.report('retention', error);
      await sleep(db.clock, retryDelayMs(error), signal);
    }
  }
}

/** Returns true if more jobs may have to be deleted. */
async function deleteOldest<Data>(context: WorkerContext<Data>, signal: AbortSignal): Promise<boolean> {
  const { db, keys, store, retention } = context;
  // The key of a dead job is created when the job dies.
  const range = { prefix: true, keysOnly: true, sortBy: 'CREATE', order: 'ASCEND', limit: pageSize } as const;
  const { kvs, count, more } = await db.kv.get(keys.list('dead'), range, { signal });
  const excess = kvs.slice(0, Math.max(0, count - (retention.keepDeadCount ?? count)));
  const doomed = [...excess, ...(await expiredPrefix(context, kvs.slice(excess.length), signal))];
  await Promise.all(doomed.map((kv) => store.deleteKey(kv)));
  return more && doomed.length === kvs.length;
}

/** Returns the jobs before the first one that is young enough to stay. */
async function expiredPrefix<Data>(
  { db, retention: { keepDeadMs } }: WorkerContext<Data>,
  kvs: readonly KeyValue[],
  signal: AbortSignal,
): Promise<readonly KeyValue[]> {
  if (keepDeadMs === undefined) return [];
  const batcher = new TxnBatcher(db, { signal });
  const isKept = async ({ key }: KeyValue): Promise<boolean> => {
    const [record] = (await batcher.get(key)).kvs;
    const diedMs = record && decodeJob(record.value.toString()).stored.error?.atMs;
    return (diedMs ?? 0) + keepDeadMs > db.clock.wallMs();
  };
  for (let start = 0; start < kvs.length; start += recordGroupSize) {
    const i = (await Promise.all(kvs.slice(start, start + recordGroupSize).map(isKept))).indexOf(true);
    if (i >= 0) return kvs.slice(0, start + i);
  }
  return kvs;
}
