/** Pauses queues, and cancels, retries or removes jobs, with the same transactions as the recipes. */
import {
  cancelJobTxn,
  type PlainTxn,
  removeDeadTxn,
  removeJobTxn,
  retryDeadTxn,
  type WorkerRecord,
} from '@quorate/recipes/browser';
import { call, GatewayError, rangeReader } from '../api/gateway.ts';
import { numberOf, type TxnResponse } from '../api/messages.ts';
import {
  AlreadyDoneError,
  beforeAnyChange,
  ConflictError,
  errorOfSteps,
  ForeignConflictError,
} from '../api/outcome.ts';
import { fromBase64, fromText, toBase64 } from '../text/bytes.ts';
import { counted } from '../text/format.ts';
import {
  type JobRecord,
  jobPageSize,
  type ListedJob,
  type ListedState,
  type QueueLocation,
  recordOf,
} from './queues.ts';

/** The gRPC statuses of a put whose lease has expired, and of a put into a full store. */
const rejectedPutCodes = [5, 8];
/** The number of waiting jobs that one request removes. It is within etcd's default limit of 128 operations. */
const removalBatchSize = 100;

/** Rejects if the queue has no keys, because the marker alone would create it. */
export async function pauseQueue(queue: QueueLocation): Promise<void> {
  const { succeeded: isEmpty = false } = await call<TxnResponse>('kv/txn', {
    compare: [{ ...queue.under(queue.keys.prefix), target: 'VERSION', version: 0 }],
    failure: [{ request_put: { key: queue.encode(queue.keys.paused) } }],
  });
  if (isEmpty) throw new ForeignConflictError('the queue does not exist');
}

export async function resumeQueue(queue: QueueLocation): Promise<void> {
  const { deleted } = await call<{ deleted?: string }>('kv/deleterange', { key: queue.encode(queue.keys.paused) });
  if (numberOf(deleted) === 0) throw new AlreadyDoneError('the queue is not paused');
}

/** Deletes a waiting or active job, and aborts its handler's signal. Rejects if its state has changed. */
export async function cancelJob(queue: QueueLocation, { id, entry, worker }: ListedJob): Promise<void> {
  const cancel = (holder?: WorkerRecord): Promise<boolean> =>
    commit(queue, cancelJobTxn(queue.keys, id, entry!, holder));
  const holder = worker === undefined ? undefined : await beforeAnyChange(readWorker(queue, worker));
  const isCanceled = await cancel(holder).catch((error: unknown) => {
    // The job can still be deleted without telling its worker.
    if (error instanceof GatewayError && rejectedPutCodes.includes(error.code)) return cancel();
    throw error;
  });
  if (!isCanceled) throw new ConflictError('the job has finished or changed its state');
}

/** Makes a dead job ready again. Rejects if it has changed or a live job has its ID. */
export async function retryDeadJob(queue: QueueLocation, job: JobRecord): Promise<void> {
  if (await commit(queue, retryDeadTxn(queue.keys, job, Date.now()))) return;
  throw new ConflictError('the job was already retried or removed, or another job with this ID is in the queue');
}

/** Deletes a dead job. Rejects if it has changed. */
export async function removeDeadJob(queue: QueueLocation, job: JobRecord): Promise<void> {
  if (await commit(queue, removeDeadTxn(queue.keys, job))) return;
  throw new ConflictError('the job was already retried or removed');
}

/**
 * Retries the jobs that are dead now, each in its own transaction, so that no server limit applies.
 * It skips invalid records and jobs that change concurrently.
 */
export async function retryDeadJobs(
  queue: QueueLocation,
  onProgress: (retried: number) => void,
): Promise<{ readonly retried: number; readonly skipped: number }> {
  const totals = { retried: 0, skipped: 0 };
  const fail = (...errors: unknown[]): never => {
    throw errorOfSteps(errors, totals.retried === 0 ? undefined : `retried ${counted(totals.retried, 'job')}`);
  };
  let startRevision: number | undefined;
  for (let range = queue.range('dead'); ; ) {
    const {
      header,
      kvs = [],
      more,
    } = await beforeAnyChange(rangeReader()({ ...range, limit: jobPageSize })).catch(fail);
    startRevision ??= numberOf(header?.revision);
    const retries = kvs.map(async (kv) => {
      const job = recordOf(queue.relative(kv).slice(queue.keys.list('dead').length), kv);
      // Jobs that keep dying would otherwise keep this loop running.
      if (job.modRevision > startRevision!) return;
      const isRetried = job.isValid && (await commit(queue, retryDeadTxn(queue.keys, job, Date.now())));
      totals[isRetried ? 'retried' : 'skipped']++;
    });
    const errors = (await Promise.allSettled(retries)).flatMap((one) =>
      one.status === 'rejected' ? [one.reason] : [],
    );
    if (errors.length > 0) fail(...errors);
    if (!more) return totals;
    onProgress(totals.retried);
    range = { ...range, key: toBase64(`${fromBase64(kvs.at(-1)!.key)}\0`) };
  }
}

export type RemovableState = Exclude<ListedState, 'active'>;

/** Deletes all jobs in a state, and returns their number. It sends no put, so it works in a full store. */
export async function removeJobs(
  queue: QueueLocation,
  state: RemovableState,
  onProgress: (removed: number) => void,
): Promise<number> {
  const isWaiting = state === 'ready' || state === 'delayed';
  const removed = await (isWaiting ? removeWaitingJobs(queue, state, onProgress) : removeFinishedJobs(queue, state));
  if (removed === 0) throw new AlreadyDoneError(`there are no ${state} jobs`);
  return removed;
}

/** Skips the jobs that a worker claims concurrently. */
async function removeWaitingJobs(
  queue: QueueLocation,
  state: RemovableState,
  onProgress: (removed: number) => void,
): Promise<number> {
  let removed = 0;
  const fail = (error: unknown): never => {
    throw errorOfSteps([error], removed === 0 ? undefined : `removed ${counted(removed, 'job')}`);
  };
  // `left` never grows, so that producers cannot keep this loop running.
  for (let range = queue.range(state), left = Number.POSITIVE_INFINITY; left > 0; ) {
    const page = rangeReader()({ ...range, limit: removalBatchSize, keys_only: true });
    const { kvs = [], count } = await beforeAnyChange(page).catch(fail);
    if (kvs.length === 0) break;
    const success = kvs.flatMap((kv) => {
      const entry = { key: queue.relative(kv), modRevision: numberOf(kv.mod_revision) };
      const id = queue.keys.parseIndex(entry.key)?.id;
      return id === undefined ? [] : [{ request_txn: requestOf(queue, removeJobTxn(queue.keys, id, entry)) }];
    });
    const { responses = [] } = await call<TxnResponse>('kv/txn', { success }).catch(fail);
    removed += responses.filter(({ response_txn }) => response_txn?.succeeded).length;
    onProgress(removed);
    left = Math.min(left, numberOf(count)) - kvs.length;
    range = { ...range, key: toBase64(`${fromBase64(kvs.at(-1)!.key)}\0`) };
  }
  return removed;
}

async function removeFinishedJobs(queue: QueueLocation, state: RemovableState): Promise<number> {
  const ranges = [queue.range(state), ...(state === 'completed' ? [queue.under(queue.keys.lastCompleted(''))] : [])];
  const success = ranges.map((range) => ({ request_delete_range: range }));
  return numberOf((await call<TxnResponse>('kv/txn', { success })).responses?.[0]?.response_delete_range?.deleted);
}

async function readWorker(queue: QueueLocation, name: string): Promise<WorkerRecord | undefined> {
  const { kvs: [kv] = [] } = await rangeReader()({ key: queue.encode(queue.keys.worker(name)) });
  return kv && { name, lease: kv.lease ?? '0' };
}

/** Resolves with false if a key has changed. */
export async function commit(queue: QueueLocation, txn: PlainTxn): Promise<boolean> {
  return (await call<TxnResponse>('kv/txn', requestOf(queue, txn))).succeeded === true;
}

function requestOf(queue: QueueLocation, { unchanged, deletes, puts }: PlainTxn): object {
  return {
    compare: unchanged.map(({ key, modRevision }) => ({
      key: queue.encode(key),
      target: 'MOD',
      mod_revision: modRevision,
    })),
    success: [
      ...deletes.map((key) => ({ request_delete_range: { key: queue.encode(key) } })),
      ...puts.map(({ key, value, lease }) => ({
        request_put: { key: queue.encode(key), value: toBase64(fromText(value)), lease },
      })),
    ],
  };
}
