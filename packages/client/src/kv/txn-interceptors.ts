/** Lets a recipe take part in the application's transactions that contain one of its operations. */
import type { RequestOp, TxnResponse } from '@quorate/proto';
import type { Transaction } from './txn.ts';

/** Commits `txn` by calling `send`, which bypasses interceptors, one or more times. */
export type TxnInterceptor = <Response extends TxnResponse>(
  txn: Transaction,
  send: (txn: Transaction) => Promise<Response>,
) => Promise<Response>;

/** Keyed by the nested transaction, which a shallow copy of the operation shares. */
const interceptors = new WeakMap<Transaction, TxnInterceptor>();

/** Makes `Kv.txn` use `interceptor` for transactions that contain `op`, a nested transaction. */
export function interceptTxnsWith(op: RequestOp, interceptor: TxnInterceptor): void {
  interceptors.set(op.requestTxn!, interceptor);
}

/** Returns the first interceptor at any depth. It accepts a transaction that is not validated. */
export function interceptorOf(txn: Transaction | undefined): TxnInterceptor | undefined {
  return txn ? (firstIn(txn.success) ?? firstIn(txn.failure)) : undefined;
}

function firstIn(ops: readonly RequestOp[] | undefined): TxnInterceptor | undefined {
  if (!Array.isArray(ops)) return undefined;
  for (const op of ops as readonly (RequestOp | undefined)[]) {
    const found = op?.requestTxn && (interceptors.get(op.requestTxn) ?? interceptorOf(op.requestTxn));
    if (found) return found;
  }
  return undefined;
}
