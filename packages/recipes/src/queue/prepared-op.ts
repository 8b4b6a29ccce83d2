/**
 * The operation of a prepared job, which the application commits in its own transaction.
 *
 * The operation leaves a receipt, so sending it again has no effect. That is right after an unknown
 * outcome, but after a known success the application wants another job. Only `kv.txn` sees the
 * difference, so this module intercepts it, and substitutes a new operation for a committed one.
 */
import { KvError, op, type RequestOp, type Transaction, type TxnResponse } from '@quorate/client';
import { interceptTxnsWith, type TxnInterceptor } from '@quorate/client/internal';

interface Prepared {
  /** The operation to send, or undefined if the last one is known to have been committed. */
  current: RequestOp | undefined;
  readonly rebuild: () => RequestOp;
  readonly onDuplicate: (() => void) | undefined;
}

/** Maps the nested transactions of the operations that applications hold, and of substitutes. */
const prepared = new WeakMap<Transaction, Prepared>();

/**
 * Returns `first`. `rebuild` returns the operation that adds the job another time. `onDuplicate` is
 * called when a commit adds no job because the id is in use.
 */
export function preparedOp(first: RequestOp, rebuild: () => RequestOp, onDuplicate?: () => void): RequestOp {
  prepared.set(first.requestTxn!, { current: first, rebuild, onDuplicate });
  interceptTxnsWith(first, commit);
  return first;
}

const commit: TxnInterceptor = async (given, send) => {
  const txn = withCurrentOps(given);
  const response = await send(txn).catch(async (error: unknown) => {
    if (!(error instanceof KvError && error.code === 'tooManyOps')) throw error;
    // The nested operations of a job count toward the server's limit, but those of siblings do not
    // add up. Nesting all operations in pairs therefore makes space without changing the effect.
    const nested = await send({ ...txn, success: inPairs(txn.success), failure: inPairs(txn.failure) });
    nested.responses = nested.responses.flatMap(({ responseTxn }) => responseTxn!.responses);
    return nested;
  });
  markCommitted(txn, response);
  return response;
};

function withCurrentOps(txn: Transaction): Transaction {
  const { compare, success, failure } = txn;
  return {
    ...txn,
    compare: [...(compare ?? [])],
    success: Array.from(success ?? [], currentOp),
    failure: Array.from(failure ?? [], currentOp),
  };
}

function currentOp(one: RequestOp): RequestOp {
  if (!one?.requestTxn) return one;
  const job = prepared.get(one.requestTxn);
  if (job === undefined) return op.txn(withCurrentOps(one.requestTxn));
  job.current ??= job.rebuild();
  prepared.set(job.current.requestTxn!, job);
  return job.current;
}

function inPairs(ops: readonly RequestOp[] = []): RequestOp[] {
  return ops.flatMap((_, i) => (i % 2 === 0 ? [op.txn({ success: ops.slice(i, i + 2) })] : []));
}

/** Visits the operations of the branches that ran. */
function markCommitted(txn: Transaction, { succeeded, responses }: TxnResponse): void {
  for (const [i, one] of (succeeded ? txn.success : txn.failure)!.entries()) {
    if (!one.requestTxn) continue;
    const job = prepared.get(one.requestTxn);
    const response = responses[i]!.responseTxn!;
    if (job?.current === one) {
      job.current = undefined;
      if (isDuplicate(response)) job.onDuplicate?.();
    } else markCommitted(one.requestTxn, response);
  }
}

/** An operation that finds its own receipt is a retry, not a duplicate. */
function isDuplicate({ succeeded, responses }: TxnResponse): boolean {
  return !succeeded && responses[0]?.responsePut?.prevKv === undefined;
}
