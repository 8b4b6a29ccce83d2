/** Records, reads and deletes the completed jobs that a queue keeps. */
import { type CallOptions, compare, type KeyValue, op, type RequestOp, type ValueSpace } from '@quorate/client';
import { errorText, TxnBatcher, warnOnce } from '@quorate/client/internal';
import { type Claim, storedJobOf } from './claim.ts';
import type { QueueOptions } from './job.ts';
import type { JobInfo } from './job-admin.ts';
import { inFlightMax } from './job-store.ts';
import { completedOrder, type QueueKeys } from './keys.ts';
import { scan } from './scans.ts';
import { decodeJob, type StoredCompletion } from './stored-job.ts';

/** A job that has completed. Times are in milliseconds since the Unix epoch. */
export interface CompletedJob<Data> extends Omit<JobInfo<Data>, 'state'> {
  readonly state: 'completed';
  /** The number of attempts, including the one that completed the job. */
  readonly attempts: number;
  /** The handler's return value, or the value that it passed to `finishOps`, as JSON. */
  readonly result: unknown;
  /** When the job was added. If its producer had no option to keep completed jobs, when it was due. */
  readonly addedAtMs: number;
  /** When its last attempt started. */
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
}

/** What the history adds to the record of a job. */
export type Completion = Pick<CompletedJob<unknown>, 'result' | 'startedAtMs' | 'finishedAtMs'>;

export function keepsCompleted({ keepCompletedMs, keepCompletedCount }: QueueOptions): boolean {
  return (keepCompletedMs ?? keepCompletedCount) !== undefined && keepCompletedMs !== 0 && keepCompletedCount !== 0;
}

/** Returns the operations that add a job to the history. A result that is not JSON is left out. */
export function historyOps(keys: QueueKeys, claim: Claim<unknown>, completion: Completion): RequestOp[] {
  const { id, token } = claim;
  const startedAtMs = Math.floor(completion.startedAtMs);
  const record: StoredCompletion<unknown> = { ...storedJobOf(claim), place: '', traceContext: undefined, startedAtMs };
  let text: string;
  try {
    text = JSON.stringify({ ...record, result: completion.result });
  } catch (error) {
    warnOfOmission(keys, 'a result', error);
    text = JSON.stringify(record);
  }
  const order = completedOrder(completion.finishedAtMs, token);
  return [op.put(keys.completed(order, id), text), op.put(keys.lastCompleted(id), order)];
}

export function warnOfOmission({ name }: QueueKeys, what: 'a completed job' | 'a result', error: unknown): void {
  const text = `the history of queue ${name} is missing ${what}`;
  warnOnce(`${text}: ${errorText(error)}`, text);
}

export class History<Data> {
  readonly #db: ValueSpace;
  readonly #keys: QueueKeys;

  constructor(db: ValueSpace, keys: QueueKeys) {
    this.#db = db;
    this.#keys = keys;
  }

  /** Returns the latest completed job with this id. */
  async get(id: string, call: CallOptions): Promise<CompletedJob<Data> | undefined> {
    const [last] = (await this.#db.kv.get(this.#keys.lastCompleted(id), {}, call)).kvs;
    if (last === undefined) return undefined;
    const [record] = (await this.#db.kv.get(this.#keys.completed(last.value.toString(), id), {}, call)).kvs;
    return record && this.#describe(record);
  }

  async *list(pageSize: number, call: CallOptions): AsyncGenerator<CompletedJob<Data>, void, undefined> {
    for await (const kvs of scan(this.#db, { prefix: this.#keys.list('completed'), pageSize }, call))
      for (const kv of kvs) yield this.#describe(kv);
  }

  /** Returns the number of jobs deleted. */
  async clear(call: CallOptions & { readonly signal: AbortSignal }): Promise<number> {
    let deleted = 0;
    for await (const kvs of scan(this.#db, { prefix: this.#keys.list('completed'), keysOnly: true }, call))
      deleted += await this.delete(kvs, call.signal);
    return deleted;
  }

  /** Deletes records, each with its key under `last-completed/`. Returns how many still existed. */
  async delete(records: readonly KeyValue[], signal: AbortSignal): Promise<number> {
    const batcher = new TxnBatcher(this.#db, { signal, inFlightMax });
    const deleting = records.map(async ({ key, modRevision }) => {
      const { id } = this.#keys.parseCompleted(key.toString());
      const last = this.#keys.lastCompleted(id);
      const { responses } = await batcher.run(id, {
        compare: [compare.modRevision(last, '=', modRevision)],
        success: [op.delete(key), op.delete(last)],
        failure: [op.delete(key)],
      });
      return responses[0]!.responseDeleteRange!.deleted;
    });
    return (await Promise.all(deleting)).reduce((sum, count) => sum + count, 0);
  }

  #describe({ key, value }: KeyValue): CompletedJob<Data> {
    const { id, finishedAtMs } = this.#keys.parseCompleted(key.toString());
    const stored: StoredCompletion<Data> = decodeJob<Data>(value.toString()).stored;
    const { data, result, priority, failed, attempts, error } = stored;
    const { startedAtMs = finishedAtMs, addedAtMs = startedAtMs } = stored;
    const info = { id, data, priority, attempts: failed + 1, maxAttempts: attempts, readyAtMs: undefined, error };
    return { ...info, state: 'completed', result, addedAtMs, startedAtMs, finishedAtMs };
  }
}
