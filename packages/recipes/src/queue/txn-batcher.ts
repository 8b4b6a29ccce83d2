/**
 * Sends concurrent small transactions as nested transactions of one request. Each still succeeds or
 * fails independently. The batcher never resends a write whose outcome is unknown.
 */
import { Deferred, microtask } from '@quorate/base';
import {
  type CallOptions,
  type Compare,
  KvError,
  op,
  type RequestOp,
  type TxnResponse,
  type ValueSpace,
} from '@quorate/client';
import { failedCall } from '@quorate/client/internal';
import { isTransient } from '../shared/errors.ts';
import { isNoSpace, isTooLarge } from './errors.ts';

/** A transaction that writes the keys of one job. */
export interface JobTxn {
  readonly compare: Compare[];
  readonly success: RequestOp[];
  readonly failure?: RequestOp[];
}

export interface JobTxnResult extends Pick<TxnResponse, 'succeeded' | 'responses'> {
  readonly revision: number;
}

export interface TxnBatcherOptions {
  /** Cancels all requests. */
  readonly signal?: AbortSignal;
  /** Awaited before each batch is sent. A rejection fails the batch. */
  readonly admit?: (txnCount: number, putBytes: number) => Promise<void>;
}

interface Pending {
  readonly id: string;
  readonly txn: JobTxn;
  readonly putBytes: number;
  readonly signal: AbortSignal | undefined;
  readonly result: Deferred<JobTxnResult>;
}

/** By default, servers accept 128 operations across all nesting levels. */
const batchTxnsMax = 100;
/** By default, servers accept requests of 1.5 MiB. */
const batchBytesMax = 500_000;
const inFlightMax = 2;

export class TxnBatcher {
  readonly #db: ValueSpace;
  readonly #call: CallOptions;
  readonly #admit: TxnBatcherOptions['admit'];
  #pending: Pending[] = [];
  #inFlight = 0;

  constructor(db: ValueSpace, { signal, admit }: TxnBatcherOptions = {}) {
    this.#db = db;
    this.#call = { signal };
    this.#admit = admit;
  }

  /**
   * Transactions with the same `id` never share a request, because servers reject two writes to
   * one key. A transaction whose signal is aborted before its batch is sent is dropped.
   */
  run(id: string, txn: JobTxn, signal?: AbortSignal): Promise<JobTxnResult> {
    const result = new Deferred<JobTxnResult>();
    this.#pending.push({ id, txn, putBytes: putBytesOf(txn.success), signal, result });
    if (this.#pending.length === 1) microtask(() => this.#flush());
    return result.promise.catch(failedCall);
  }

  #flush(): void {
    while (this.#pending.length > 0 && this.#inFlight < inFlightMax) void this.#sendBatch(this.#nextBatch());
  }

  #nextBatch(): Pending[] {
    const batch = new Map<string, Pending>();
    const conflicting: Pending[] = [];
    let putBytes = 0;
    for (const pending of this.#pending) {
      putBytes += pending.putBytes;
      if (batch.size + conflicting.length === batchTxnsMax || (batch.size > 0 && putBytes > batchBytesMax)) break;
      if (batch.has(pending.id)) conflicting.push(pending);
      else batch.set(pending.id, pending);
    }
    this.#pending.splice(0, batch.size + conflicting.length, ...conflicting);
    return [...batch.values()];
  }

  async #sendBatch(batch: readonly Pending[]): Promise<void> {
    this.#inFlight++;
    try {
      const putBytes = batch.reduce((sum, pending) => sum + pending.putBytes, 0);
      if (this.#admit !== undefined) await this.#admit(batch.length, putBytes);
      await this.#send(batch);
    } catch (error) {
      // In an outage, the queued transactions would otherwise time out one batch after another.
      const queued = isTransient(error) ? this.#pending.splice(0) : [];
      for (const { result } of [...batch, ...queued]) result.reject(error);
    } finally {
      this.#inFlight--;
      this.#flush();
    }
  }

  /** Isolates the transactions that cause a rejection. Throws errors that concern all of them. */
  async #send(candidates: readonly Pending[]): Promise<void> {
    for (const { signal, result } of candidates) if (signal?.aborted) result.reject(signal.reason);
    const batch = candidates.filter(({ signal }) => !signal?.aborted);
    if (batch.length === 0) return;
    try {
      const success = batch.map(({ txn }) => op.txn(txn));
      const { header, responses } = await this.#db.kv.txn({ success }, this.#call);
      for (const [i, { result }] of batch.entries()) {
        const { succeeded, responses: nested } = responses[i]!.responseTxn!;
        result.resolve({ succeeded, responses: nested, revision: header.revision });
      }
    } catch (error) {
      if (isTransient(error) || !(error instanceof KvError || isTooLarge(error))) throw error;
      const deletesOnly = batch.filter(({ putBytes }) => putBytes === 0);
      if (isNoSpace(error) && deletesOnly.length < batch.length) {
        for (const { putBytes, result } of batch) if (putBytes > 0) result.reject(error);
        await this.#send(deletesOnly);
      } else if (batch.length === 1) batch[0]!.result.reject(error);
      else for (const pending of batch) await this.#send([pending]);
    }
  }
}

function putBytesOf(ops: readonly RequestOp[]): number {
  return ops.reduce((sum, { requestPut: put }) => sum + (put === undefined ? 0 : put.key.length + put.value.length), 0);
}
