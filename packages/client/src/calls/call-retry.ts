/**
 * Decides whether a failed call may be retried. Reads always may. A write without a request ID is
 * retried only if it provably never left this process: after any other failure its outcome is
 * unknown, and only the caller knows whether a retry is safe.
 */
import {
  type AnyMethod,
  KvError,
  type KvErrorCode,
  kvErrorCodeOf,
  type RequestOp,
  Status,
  services,
  type TxnRequest,
} from '@quorate/proto';
import { kvCodeOf, RpcError } from '../common/errors.ts';

/**
 * Retry policy of a call.
 *
 * - `safe`: retries reads, writes that the cluster deduplicates, and writes that were never sent.
 * - `always`: retries every call, so a write may be applied more than once.
 * - `never`: makes a single attempt.
 */
export type RetryMode = 'safe' | 'always' | 'never';

/** How long a call without a timeout waits for a reachable endpoint, and retries a write. */
export const reachMaxMs = 10_000;

const alarmGet = 0;

const noQuorumCodes: ReadonlySet<KvErrorCode | undefined> = new Set<KvErrorCode>([
  'noLeader',
  'timeout',
  'timeoutConnectionLost',
  'timeoutLeaderFail',
]);

/** Returns true if the request changes nothing and is therefore safe to retry. */
export function isRead({ effect, path }: AnyMethod, request: unknown): boolean {
  if (effect !== 'byRequest') return effect === 'read';
  if (path === services.kv.methods.txn.path) return isReadOnlyTxn(request as TxnRequest);
  return path === services.maintenance.methods.alarm.path && (request as { action: number }).action === alarmGet;
}

/** Returns true if the call may be retried. Only UNAVAILABLE errors are retryable. */
export function isRetryable(failure: unknown, call: { mode: RetryMode; isRead: boolean }): boolean {
  if (!(failure instanceof RpcError) || failure.status !== Status.UNAVAILABLE || call.mode === 'never') return false;
  const isUnsent = !failure.sent;
  return isUnsent || call.isRead || call.mode === 'always';
}

/** Returns true if the connection or the cluster failed, rather than the request itself. */
export function isUnavailable(failure: unknown): boolean {
  if (!(failure instanceof RpcError || failure instanceof KvError)) return false;
  if (failure.status === Status.UNAVAILABLE || kvCodeOf(failure) === 'proposalDropped') return true;
  return failure.status === Status.INTERNAL && failure.message.includes('RST_STREAM');
}

/** Returns true if a member is running, but could not reach a quorum. */
export function lacksQuorum(failure: unknown): boolean {
  return noQuorumCodes.has(kvCodeOf(failure));
}

/** A learner rejects requests for voters without executing them, so another member can be tried. */
export function isRejectedByLearner(failure: unknown): boolean {
  return failure instanceof RpcError && kvErrorCodeOf(failure.details) === 'learner';
}

function isReadOnlyTxn(txn: TxnRequest): boolean {
  return txn.success.every(isReadOnlyOp) && txn.failure.every(isReadOnlyOp);
}

function isReadOnlyOp(op: RequestOp): boolean {
  if (op.requestTxn !== undefined) return isReadOnlyTxn(op.requestTxn);
  return op.requestRange !== undefined;
}
