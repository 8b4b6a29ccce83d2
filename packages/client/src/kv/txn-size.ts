/**
 * Explains a transaction that has too many operations. The server cannot, because etcd's clients
 * recognize that error by its exact text.
 */
import { KvError } from '@quorate/proto';
import { withStack } from '../common/caller-stack.ts';
import type { Transaction } from './txn.ts';

interface TxnSize {
  /** What counts toward the limit: the longest list of each level, summed along the worst path. */
  readonly countedOps: number;
  /** The operations of all branches and levels. */
  readonly totalOps: number;
  readonly depth: number;
}

/** The setting that limits a transaction's operations, in `open` and in the flags of kvd and etcd. */
export const txnOpsOption = 'maxTxnOps (--max-txn-ops)';

/** Adds the size of `txn` and the remedy to a `tooManyOps`. Returns any other error unchanged. */
export function explainTooManyOps(cause: unknown, txn: Transaction): unknown {
  if (!(cause instanceof KvError && cause.code === 'tooManyOps')) return cause;
  const { countedOps, totalOps, depth } = sizeOf(txn);
  const nesting = depth === 1 ? '' : `, in all branches: ${totalOps}, nesting levels: ${depth}`;
  const error = new KvError('tooManyOps', { cause });
  error.message += ` (operations or comparisons: ${countedOps}${nesting}); split the transaction, or raise ${txnOpsOption}`;
  return withStack(error);
}

function sizeOf({ compare, success, failure }: Transaction): TxnSize {
  const ops = [...(success ?? []), ...(failure ?? [])];
  let [nestedOps, totalOps, nestedDepth] = [0, ops.length, 0];
  for (const { requestTxn } of ops) {
    if (!requestTxn) continue;
    const nested = sizeOf(requestTxn);
    nestedOps = Math.max(nestedOps, nested.countedOps);
    nestedDepth = Math.max(nestedDepth, nested.depth);
    totalOps += nested.totalOps;
  }
  const ownOps = Math.max(compare?.length ?? 0, success?.length ?? 0, failure?.length ?? 0);
  return { countedOps: ownOps + nestedOps, totalOps, depth: nestedDepth + 1 };
}
