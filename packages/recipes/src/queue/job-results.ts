/**
 * Waits for the result or the progress of a job. An id can be reused, so a waiter follows the job
 * that had the id when the wait began, and reads the outcome at the revision at which that job ended.
 */
import { sleep } from '@quorate/base';
import { type CallOptions, ClosedError, type KeyValue, op, type ValueSpace } from '@quorate/client';
import { fingerprintOf, isCompacted, isTransient, within } from '@quorate/client/internal';
import { JobFailedError, NoResultError } from './errors.ts';
import type { QueueKeys } from './keys.ts';
import { decodeJob, decodeProgress, type StoredResult } from './stored-job.ts';

/** The keys of one id at one revision. */
interface Snapshot extends Readonly<Record<'job' | 'dead' | 'result' | 'progress', KeyValue | undefined>> {
  readonly revision: number;
}

/** A wait reads the job again at this interval, which also detects an outage. */
const pollMs = 10_000;
const watchRetryMs = 100;
const historyHint = 'if the queue keeps completed jobs, read their results with history.get(id)';

export class JobResults {
  readonly #db: ValueSpace;
  readonly #keys: QueueKeys;

  constructor(db: ValueSpace, keys: QueueKeys) {
    this.#db = db;
    this.#keys = keys;
  }

  async wait(id: string, call: CallOptions & { readonly signal: AbortSignal }): Promise<unknown> {
    const { name } = this.#keys;
    let snapshot = await this.#read(id, call);
    const { job } = snapshot;
    if (job !== undefined && decodeJob(job.value.toString()).stored.keepResultMs === undefined)
      throw new NoResultError(name, id, `it was added without keepResultMs; ${historyHint}`);
    let pendingAt = 0;
    while (job !== undefined && snapshot.job?.createRevision === job.createRevision) {
      pendingAt = snapshot.revision;
      snapshot = await this.#read(id, call, await this.#waitForDeletion(id, pendingAt, call.signal));
    }
    const { dead, result } = snapshot;
    if (dead !== undefined) throw new JobFailedError(name, id, decodeJob(dead.value.toString()).stored.error);
    if (result !== undefined) {
      const { value, createRevision }: StoredResult = JSON.parse(result.value.toString());
      // After a recovery, the job's own result can be older than a revision at which the job was pending.
      const isOwn =
        createRevision === undefined ? result.modRevision > pendingAt : createRevision === job?.createRevision;
      if (job === undefined || isOwn) return value;
    }
    if (snapshot.job !== undefined)
      throw new NoResultError(name, id, 'the job ended, and was retried or replaced before its outcome was read');
    throw new NoResultError(
      name,
      id,
      `the job does not exist, or its result expired or was not stored; ${historyHint}`,
    );
  }

  /** Yields the current progress and then the latest after each change, until the job ends. */
  async *progress(id: string, call: CallOptions): AsyncGenerator<unknown, void, undefined> {
    const keys = this.#keys;
    const changes = [
      { key: keys.job(id), noPut: true },
      { key: keys.progress(id), noDelete: true },
    ];
    let snapshot = await this.#read(id, call);
    const createRevision = snapshot.job?.createRevision;
    if (createRevision === undefined) return;
    for (let yielded = '', isLast = false; snapshot.job?.createRevision === createRevision; ) {
      const { progress, revision } = snapshot;
      if (progress !== undefined && fingerprintOf(progress) !== yielded) {
        yielded = fingerprintOf(progress);
        yield decodeProgress(progress.value.toString());
      }
      if (isLast) return;
      await this.#waitForChange(changes, revision, call.signal);
      snapshot = await this.#read(id, call);
      isLast = snapshot.job?.createRevision !== createRevision;
      // The final progress is deleted along with the job.
      const endedAt = isLast ? await this.#waitForDeletion(id, revision, call.signal) : undefined;
      if (endedAt !== undefined) snapshot = await this.#read(id, call, endedAt - 1);
    }
  }

  #waitForDeletion(id: string, afterRevision: number, limit: AbortSignal | undefined): Promise<number | undefined> {
    return this.#waitForChange([{ key: this.#keys.job(id), noPut: true }], afterRevision, limit);
  }

  /** Resolves with the revision of one of the changes, or with undefined if a watch is interrupted. */
  async #waitForChange(
    changes: readonly { readonly key: string; readonly noPut?: boolean; readonly noDelete?: boolean }[],
    afterRevision: number,
    limit: AbortSignal | undefined,
  ): Promise<number | undefined> {
    const found = new AbortController();
    try {
      const scope = { clock: this.#db.clock, others: [found.signal] };
      return await within(scope, { timeoutMs: pollMs, signal: limit }, async (signal) => {
        const options = { startRevision: afterRevision + 1, requireLeader: true, signal };
        const watches = changes.map(async ({ key, ...filter }) => {
          for await (const update of this.#db.watch(key, { ...options, ...filter }))
            if (update.kind === 'events') return update.events[0]?.kv.modRevision;
          throw new ClosedError();
        });
        return Promise.race(watches).finally(() => found.abort());
      });
    } catch (error) {
      limit?.throwIfAborted();
      if (!isTransient(error) && !isCompacted(error)) throw error;
      await sleep(this.#db.clock, watchRetryMs, limit);
      return undefined;
    }
  }

  /** Reads at the latest revision if `revision` is missing or compacted. */
  async #read(id: string, call: CallOptions, revision = 0): Promise<Snapshot> {
    const keys = this.#keys;
    const success = [keys.job(id), keys.dead(id), keys.result(id), keys.progress(id)].map((key) =>
      op.get(key, { revision }),
    );
    try {
      const { header, responses } = await this.#db.kv.txn({ success }, call);
      const [job, dead, result, progress] = responses.map(({ responseRange }) => responseRange!.kvs[0]);
      return { job, dead, result, progress, revision: header.revision };
    } catch (error) {
      if (revision === 0 || !isCompacted(error)) throw error;
      return this.#read(id, call);
    }
  }
}
