/**
 * The KV service: get, put, delete, transactions, compaction; typed values are in `values.ts`.
 * Every method is one call; the messages themselves are in `client.rpc.kv`.
 */
import {
  type CompactionResponse,
  type DeleteRangeResponse,
  kvService,
  type PutResponse,
  type RangeResponse,
  type TxnRequest,
  type TxnResponse,
} from '@quorate/proto';
import { ask, type ResponseWithHeader } from './api.ts';
import type { Bytes } from './bytes.ts';
import { type Caller, type CallOptions, callAmong } from './call.ts';
import { checkArgumentCount, checkNames, checkNumber, requestOf } from './check-options.ts';
import { Turns } from './conflict-turns.ts';
import {
  type DeleteOptions,
  deleteRequest,
  type GetOptions,
  type PutOptions,
  putRequest,
  rangeRequest,
} from './ranges.ts';
import type { Transaction } from './txn.ts';

const { range, rangeStream, put, deleteRange, txn, compact } = kvService.methods;

/**
 * Reads and writes keys. Keys and values are text (UTF-8) or bytes; answers have bytes.
 *
 * @example
 * ```ts
 * await client.kv.put('user/1', 'Ann');
 * const { kvs } = await client.kv.get('user/', { prefix: true });
 * for (const { key, value } of kvs) console.log(`${key}: ${value}`);
 * ```
 */
export class Kv {
  /** @internal Of transactions that met a conflict. */
  readonly turns: Turns;
  readonly #caller: Caller;

  /** @internal */
  constructor(caller: Caller) {
    this.#caller = caller;
    this.turns = caller.turns ?? new Turns();
  }

  /** Reads a key or a range of keys. */
  get(key: Bytes, options?: GetOptions, call?: CallOptions): Promise<ResponseWithHeader<RangeResponse>> {
    try {
      return ask(this.#caller, range, rangeRequest(key, options), callAmong(options, call));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Reads keys in parts, so that nobody holds a large range as a whole: each part has the next keys
   * in `kvs`, and the last one the header, `count` and `more`. All are of one revision. Keys come
   * in their own order; another one and filters by revision are refused. Of etcd, 3.7 has it.
   *
   * @example
   * ```ts
   * for await (const { kvs } of client.kv.getStream('user/', { prefix: true })) {
   *   for (const { key, value } of kvs) console.log(`${key}: ${value}`);
   * }
   * ```
   */
  async *getStream(
    key: Bytes,
    options?: GetOptions,
    call?: CallOptions,
  ): AsyncGenerator<RangeResponse, void, undefined> {
    const request = rangeRequest(key, options);
    for await (const { rangeResponse } of this.#caller.serverStream(rangeStream, request, callAmong(options, call))) {
      if (rangeResponse !== undefined) yield rangeResponse;
    }
  }

  /** Writes a key. */
  put(key: Bytes, value: Bytes, options?: PutOptions, call?: CallOptions): Promise<ResponseWithHeader<PutResponse>> {
    try {
      return ask(this.#caller, put, putRequest(key, value, options), callAmong(options, call));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Deletes a key or a range of keys; deleting nothing is no error. */
  delete(key: Bytes, options?: DeleteOptions, call?: CallOptions): Promise<ResponseWithHeader<DeleteRangeResponse>> {
    try {
      return ask(this.#caller, deleteRange, deleteRequest(key, options), callAmong(options, call));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * All comparisons true: `success`, otherwise `failure`; the parts come from `compare` and `op`.
   */
  async txn(request: Transaction, call?: CallOptions, ...extra: never[]): Promise<ResponseWithHeader<TxnResponse>> {
    checkArgumentCount('txn(request, options)', extra);
    return ask(this.#caller, txn, requestOf(txn.request, request as Partial<TxnRequest>), call);
  }

  /**
   * Forgets history before `revision`. With `physical`, answers only when the space is free for
   * reuse.
   */
  async compact(
    revision: number,
    options: { readonly physical?: boolean } = {},
    call?: CallOptions,
  ): Promise<ResponseWithHeader<CompactionResponse>> {
    checkNumber('revision', revision);
    checkNames('compact', options, { physical: 'flag' });
    return ask(this.#caller, compact, { ...options, revision }, callAmong(options, call));
  }
}
