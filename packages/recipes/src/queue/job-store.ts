/**
 * The transactions with which workers change the state of jobs. All are guarded, so they can be
 * resent after a lost response.
 *
 * A normal claim replaces the job's index key with an active key. A full store accepts only
 * deletes, so there a claim just deletes the index key. Such an untracked claim is still exclusive,
 * and lasts until the job's record changes.
 */
import { sleep } from '@quorate/base';
import { type Compare, compare, type KeyValue, op, type RequestOp, type ValueSpace } from '@quorate/client';
import {
  type BatchedTxnResult,
  encodeJson,
  errorText,
  isLeaseNotFound,
  isNoSpace,
  isTooLarge,
  isTransient,
  randomFraction,
  TxnBatcher,
  warn,
} from '@quorate/client/internal';
import { backoffMsOf } from './backoff.ts';
import { type Claim, type ClaimEnd, readClaimEnd, storedJobOf, toClaim } from './claim.ts';
import type { KeyedEntry, QueueKeys } from './keys.ts';
import { encodeClaim, type JobError, type StoredJob, type StoredResult } from './stored-job.ts';

/** A transaction that writes the keys of one job. */
export interface JobTxn {
  readonly compare: Compare[];
  readonly success: RequestOp[];
  readonly failure?: RequestOp[];
}

/** `taken`: the job is no longer waiting. `blocked`: the queue is paused or the worker expired. */
export type ClaimResult<Data> = Claim<Data> | 'taken' | 'blocked';

/** A failed attempt to record. */
export interface Failure {
  readonly error: JobError;
  /** Moves the job to the dead-letter queue even if it has attempts left. */
  readonly isFinal?: boolean;
  /** The worker that ran the attempt. The retry goes to another one if possible. */
  readonly worker?: string | undefined;
  /** Must hold in addition to the claim. */
  readonly conditions?: readonly Compare[];
}

/** How to requeue a job without using up an attempt. */
export interface Release extends Pick<Failure, 'worker' | 'conditions'> {
  readonly delayMs?: number | undefined;
}

/** `stale`: the failure was not recorded, because the claim had ended. */
export type FailureResult = 'requeued' | 'dead' | 'stale';

/** `unknown`: the claim had ended, possibly by an earlier write whose response was lost. */
export type FinishResult = 'finished' | 'stale' | 'unknown';

/** Limits the load that a burst of jobs puts on the cluster. */
export const inFlightMax = 2;
/** Starts the value of a key under `expiry/` that belongs to a result. */
const resultTag = 'result/';
const retryPauseMs = 250;
const shortMessageLength = 100;

export class JobStore<Data> {
  readonly #db: ValueSpace;
  readonly #keys: QueueKeys;
  readonly #signal: AbortSignal;
  readonly #batcher: TxnBatcher;
  readonly #storesAddedTime: boolean;
  /**
   * The claims, identified by their guards, for which a write that requeues the job has an unknown
   * outcome. For example, a `release` that timed out may have committed, or may still commit. Another
   * worker can then complete the job, so a deleted record does not prove that this claim completed it.
   */
  readonly #mayBeRequeued = new WeakSet<Compare>();
  #claimCount = 0;

  /** Writes are retried after transient errors until the signal is aborted. */
  constructor(db: ValueSpace, keys: QueueKeys, signal: AbortSignal, storesAddedTime = false) {
    this.#storesAddedTime = storesAddedTime;
    this.#db = db;
    this.#keys = keys;
    this.#signal = signal;
    this.#batcher = new TxnBatcher(db, { signal, inFlightMax });
  }

  async claim({ id, key }: KeyedEntry, worker: string): Promise<ClaimResult<Data>> {
    const keys = this.#keys;
    const activeKey = keys.active(worker, id);
    // Identifies this claim if the response is lost.
    const nonce = encodeClaim(++this.#claimCount, this.#db.clock.wallMs(), false);
    const readRecord = op.get(keys.job(id));
    const result = await this.#write(id, {
      compare: [...this.#isClaimable(key), compare.version(keys.worker(worker), '>', 0)],
      success: [op.delete(key), op.put(activeKey, nonce, { prevKv: true }), readRecord],
      failure: [readRecord, op.get(activeKey), op.get(key)],
    });
    const [record, active, entry] = kvsOf(result);
    if (result.succeeded) {
      const { revision, responses } = result;
      const token = responses[1]!.responsePut!.prevKv?.createRevision ?? revision;
      if (record !== undefined) return this.#trackedClaim(id, activeKey, token, record);
      await this.deleteKey({ key: Buffer.from(activeKey), modRevision: revision });
      return 'taken';
    }
    if (active?.value.toString() !== nonce) return entry === undefined ? 'taken' : 'blocked';
    const claim = record && this.trackedClaim(active, record);
    if (claim === undefined) await this.deleteKey(active);
    return claim ?? 'taken';
  }

  /** Claims a job using only deletes. After a lost response, the job is left to recovery. */
  async claimUntracked({ id, key }: KeyedEntry): Promise<ClaimResult<Data>> {
    const result = await this.#write(id, {
      compare: this.#isClaimable(key),
      success: [op.delete(key), op.get(this.#keys.job(id))],
      failure: [op.get(key)],
    });
    const [kv] = kvsOf(result);
    if (kv === undefined) return 'taken';
    return result.succeeded ? this.untrackedClaim(kv, result.revision) : 'blocked';
  }

  trackedClaim(active: KeyValue, record: KeyValue): Claim<Data> {
    const key = active.key.toString();
    return this.#trackedClaim(this.#keys.parseActive(key).id, key, active.createRevision, record);
  }

  untrackedClaim(record: KeyValue, token: number): Claim<Data> {
    const id = record.key.toString().slice(this.#keys.list('job').length);
    const guard = compare.modRevision(record.key, '=', record.modRevision);
    return this.#toClaim(record, { id, key: this.#keys.held(id), token, guard });
  }

  /** Records that the handler of a tracked claim is about to start. Resolves with false if the claim has ended. */
  async confirm({ id, key, guard }: Claim<Data>): Promise<boolean> {
    const keys = this.#keys;
    const isAlive = compare.version(keys.worker(keys.parseActive(key).worker), '>', 0);
    const value = encodeClaim(++this.#claimCount, this.#db.clock.wallMs(), true);
    return (await this.#write(id, { compare: [guard, isAlive], success: [op.put(key, value)] })).succeeded;
  }

  /** Protects an untracked claim from recovery for as long as the lease lives. */
  async hold({ id, key, guard }: Claim<Data>, lease: bigint): Promise<void> {
    await this.#write(id, { compare: [guard], success: [op.put(key, '', { lease })] });
  }

  /** Replaces a live worker's offer, or revokes it if `jobs` is undefined. Returns the revision. */
  async offer(
    { name, lease }: { readonly name: string; readonly lease: bigint },
    jobs: readonly KeyedEntry[] | undefined,
  ): Promise<number> {
    const keys = this.#keys;
    const key = keys.offer(name);
    const value = jobs === undefined ? '' : JSON.stringify(jobs.map((job) => job.key.slice(keys.prefix.length)));
    const txn = { compare: [compare.version(keys.worker(name), '>', 0)], success: [op.put(key, value, { lease })] };
    try {
      return (await this.#write(key, txn)).revision;
    } catch (error) {
      // The lease has expired, and its keys are about to be deleted.
      if (isLeaseNotFound(error)) return 0;
      throw error;
    }
  }

  /**
   * Writes a key while the claim holds and its worker is alive. Returns the revision of the write,
   * or undefined if they have ended. Copies of this request that arrive later have no effect, given
   * that the key has not been written since `afterRevision`.
   */
  async putIfOwner(
    claim: Claim<Data>,
    { key, value, lease = 0n }: { readonly key: string; readonly value: string; readonly lease: bigint | undefined },
    afterRevision: number,
  ): Promise<number | undefined> {
    const keys = this.#keys;
    const isOwner = [claim.guard, compare.version(keys.worker(keys.parseActive(claim.key).worker), '>', 0)];
    // Only an earlier copy of this worker's own request can fail the inner comparison.
    for (let known = afterRevision; ; ) {
      const put = op.txn({
        compare: [compare.modRevision(key, '<', known + 1)],
        success: [op.put(key, value, { lease })],
      });
      const { succeeded, responses, revision } = await this.#write(claim.id, { compare: isOwner, success: [put] });
      if (!succeeded) return undefined;
      if (responses[0]!.responseTxn!.succeeded) return revision;
      known = revision;
    }
  }

  /** Returns the operations that complete a job, and store its result if the job asks for that and it is JSON. */
  finishOps(claim: Claim<Data>, result: { readonly value: unknown } | undefined): RequestOp[] {
    const keys = this.#keys;
    const { id, stored } = claim;
    const ops = [...this.#endOps(claim), op.delete(keys.job(id))];
    if (stored.keepResultMs === undefined) return ops;
    const text = result && encodeResult(keys, claim, result.value);
    // A job that 0.10.0 stored may still have the result of an earlier job with the same id.
    if (text === undefined) return [...ops, op.delete(keys.result(id))];
    const expiry = keys.expiry(this.#db.clock.wallMs() + stored.keepResultMs, id);
    return [...ops, op.put(keys.result(id), text), op.put(expiry, `${resultTag}${id}`)];
  }

  async finish(claim: Claim<Data>, ops: RequestOp[]): Promise<FinishResult> {
    let isRetried = false;
    const txn = { compare: [claim.guard], success: ops };
    if ((await this.#write(claim.id, txn, () => (isRetried = true))).succeeded) return 'finished';
    return isRetried ? 'unknown' : 'stale';
  }

  /**
   * Resolves with `completed` if this claim's own {@link finishOps} are known to have committed.
   * While the worker is alive and has not requeued its job, only they, `clear` and `cancel` can
   * delete it. Otherwise, the history decides.
   */
  async findEnd(claim: Claim<Data>, sessionDone: AbortSignal): Promise<ClaimEnd['kind']> {
    const keys = this.#keys;
    const { id, key, token, record } = claim;
    const conditions = [
      compare.createRevision(keys.job(id), '!=', record.createRevision),
      compare.version(keys.dead(id), '=', 0),
      compare.modRevision(keys.cleared(id), '<', token),
    ];
    const isTracked = key !== keys.held(id);
    if (isTracked) {
      const { worker } = keys.parseActive(key);
      // The session may not have noticed yet that its lease has expired.
      conditions.push(compare.version(keys.worker(worker), '>', 0));
      conditions.push(compare.modRevision(keys.canceled(worker, id), '<', token));
    }
    if (!sessionDone.aborted && !this.#mayBeRequeued.has(claim.guard)) {
      const { succeeded } = await this.#write(id, { compare: conditions, success: [] });
      // The request may have outlasted the session, which no condition shows for an untracked claim.
      if (succeeded && (isTracked || !sessionDone.aborted)) return 'completed';
    }
    return (await readClaimEnd(this.#db, keys, claim, this.#signal)).kind;
  }

  /** Records a failed attempt: schedules a retry, or moves the job to the dead-letter queue. */
  async fail(claim: Claim<Data>, failure: Failure): Promise<FailureResult> {
    const { error } = failure;
    const failed = { ...storedJobOf(claim), failed: claim.stored.failed + 1 };
    const { atMs, crashes } = error;
    const message = error.message.slice(0, shortMessageLength);
    // The record must fit into one request. Only a job that was added without padding, just below
    // the size limit, can need the last variant.
    const variants: StoredJob<unknown>[] = [
      { ...failed, error },
      { ...failed, error: { message, atMs, crashes } },
      { ...failed, data: null, attempts: 0, error: { message: `${message} (job data too large to keep)`, atMs } },
    ];
    for (const variant of variants.slice(0, -1)) {
      try {
        return await this.#storeFailure(claim, variant, failure);
      } catch (cause) {
        if (!isTooLarge(cause)) throw cause;
      }
    }
    return this.#storeFailure(claim, variants.at(-1)!, failure);
  }

  /**
   * Requeues a job without using up an attempt: after a delay, or else at its former position.
   * Resolves with false if the claim had ended.
   */
  async release(claim: Claim<Data>, { delayMs, worker = '', conditions = [] }: Release): Promise<boolean> {
    const { id, stored } = claim;
    const nowMicros = this.#db.clock.wallMs() * 1_000;
    const formerMicros = this.#keys.parseIndex(stored.place)?.atMicros ?? nowMicros;
    const atMicros = delayMs === undefined ? formerMicros : nowMicros + delayMs * 1_000;
    const place = this.#keys.index({ state: delayMs ? 'delayed' : 'ready', priority: stored.priority, atMicros, id });
    const record = JSON.stringify({ ...storedJobOf(claim), place });
    const success = [...this.#endOps(claim), op.put(this.#keys.job(id), record), op.put(place, worker)];
    return (await this.#requeue(claim, { compare: [...this.#isRewritable(claim), ...conditions], success })).succeeded;
  }

  /** Gives up a claim using only deletes. Recovery requeues the job once the store has space. */
  async abandon(claim: Claim<Data>): Promise<void> {
    await this.#write(claim.id, { compare: [claim.guard], success: this.#endOps(claim) });
  }

  /** Moves a due job to the ready index, which is ordered by priority. */
  promote(job: KeyedEntry, failedOn = ''): Promise<BatchedTxnResult> {
    const success = [op.delete(job.key), op.put(this.#keys.index({ ...job, state: 'ready' }), failedOn)];
    return this.#write(job.id, { compare: [compare.version(job.key, '>', 0)], success });
  }

  /** Deletes a key under `expiry/`, and the result that was stored along with it. */
  async expire(kv: KeyValue): Promise<void> {
    const value = kv.value.toString();
    if (!value.startsWith(resultTag)) return this.deleteKey(kv);
    const id = value.slice(resultTag.length);
    const result = this.#keys.result(id);
    await this.#write(id, {
      compare: [compare.modRevision(result, '=', kv.modRevision)],
      success: [op.delete(kv.key), op.delete(result)],
      failure: [op.delete(kv.key)],
    });
  }

  /** Deletes a key unless it changed since it was read. */
  async deleteKey({ key, modRevision }: Pick<KeyValue, 'key' | 'modRevision'>): Promise<void> {
    const unchanged = compare.modRevision(key, '=', modRevision);
    await this.#write(key.toString(), { compare: [unchanged], success: [op.delete(key)] });
  }

  #trackedClaim(id: string, key: string, token: number, record: KeyValue): Claim<Data> {
    return this.#toClaim(record, { id, key, token, guard: compare.createRevision(key, '=', token) });
  }

  /** Derives the time of addition if the producer has not stored it, before a retry replaces its source. */
  #toClaim(record: KeyValue, identity: Pick<Claim<Data>, 'id' | 'key' | 'token' | 'guard'>): Claim<Data> {
    const claim = toClaim<Data>(record, identity);
    const { stored } = claim;
    const entry = this.#storesAddedTime && stored.addedAtMs === undefined && this.#keys.parseIndex(stored.place);
    return entry ? { ...claim, stored: { ...stored, addedAtMs: Math.floor(entry.atMicros / 1_000) } } : claim;
  }

  #endOps({ id, key, hasProgress }: Claim<Data>): RequestOp[] {
    return hasProgress ? [op.delete(key), op.delete(this.#keys.progress(id))] : [op.delete(key)];
  }

  /** An update of the data may have committed without the knowledge of the caller, and must not be undone. */
  #isRewritable({ id, guard, record }: Claim<Data>): Compare[] {
    return [guard, compare.modRevision(this.#keys.job(id), '=', record.modRevision)];
  }

  #isClaimable(indexKey: string): Compare[] {
    return [compare.version(indexKey, '>', 0), compare.version(this.#keys.paused, '=', 0)];
  }

  async #storeFailure(
    claim: Claim<Data>,
    failed: StoredJob<unknown>,
    { isFinal = false, worker = '', conditions = [] }: Failure,
  ): Promise<FailureResult> {
    const keys = this.#keys;
    const { id } = claim;
    const guards = [...this.#isRewritable(claim), ...conditions];
    const backoffMs = isFinal ? undefined : backoffMsOf(failed, randomFraction());
    const atMicros = (this.#db.clock.wallMs() + (backoffMs ?? 0)) * 1_000;
    const place = keys.index({ state: 'delayed', priority: failed.priority, atMicros, id });
    const isDead = backoffMs === undefined;
    const record = JSON.stringify(isDead ? failed : { ...failed, place });
    const recordKey = isDead ? keys.dead(id) : keys.job(id);
    const moved = isDead ? op.delete(keys.job(id)) : op.put(place, worker);
    const success = [...this.#endOps(claim), op.put(recordKey, record), moved];
    const result = await this.#requeue(claim, { compare: guards, success, failure: [op.get(recordKey)] });
    const mayHaveCommitted = this.#mayBeRequeued.has(claim.guard);
    const isStored = result.succeeded || (mayHaveCommitted && (await this.#wasRewritten(claim, record, result)));
    if (!isStored) return 'stale';
    return isDead ? 'dead' : 'requeued';
  }

  /**
   * Writes a transaction that ends a claim but keeps its job, and remembers an unknown outcome. A
   * full store causes a rejection only if the comparisons still hold.
   */
  async #requeue({ id, guard }: Claim<Data>, txn: JobTxn): Promise<BatchedTxnResult> {
    try {
      return await this.#write(id, txn, () => this.#mayBeRequeued.add(guard));
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      const result = await this.#write(id, { ...txn, success: [] });
      if (result.succeeded) throw error;
      // A write whose response was lost may have preceded the one that was rejected.
      this.#mayBeRequeued.add(guard);
      return result;
    }
  }

  /** Resolves with true if writing `record` ended the claim. The job may have changed since. */
  async #wasRewritten(claim: Claim<Data>, record: string, readBack: BatchedTxnResult): Promise<boolean> {
    if (kvsOf(readBack)[0]?.value.toString() === record) return true;
    const end = await readClaimEnd(this.#db, this.#keys, claim, this.#signal);
    return end.kind === 'rewritten' && end.record === record;
  }

  async #write(id: string, txn: JobTxn, onRetry?: () => void): Promise<BatchedTxnResult> {
    for (;;) {
      this.#signal.throwIfAborted();
      try {
        return await this.#batcher.run(id, txn);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
      onRetry?.();
      await sleep(this.#db.clock, retryPauseMs, this.#signal);
    }
  }
}

/** Returns the first key-value pair of each read in a transaction. */
function kvsOf({ responses }: BatchedTxnResult): (KeyValue | undefined)[] {
  return responses.flatMap(({ responseRange }) => (responseRange === undefined ? [] : [responseRange.kvs[0]]));
}

export function warnOfLostResult({ name }: QueueKeys, { id }: Claim<unknown>, error: unknown): void {
  warn(`the result of job ${id} in queue ${name} was not stored: ${errorText(error)}`);
}

/** Returns undefined for a result that is not JSON, which must not keep its job from completing. */
function encodeResult(keys: QueueKeys, claim: Claim<unknown>, value: unknown): string | undefined {
  try {
    return encodeJson({ value, createRevision: claim.record.createRevision } satisfies StoredResult, 'result');
  } catch (error) {
    warnOfLostResult(keys, claim, error);
    return undefined;
  }
}
