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
 *
 * Locks and elections always retry their own writes safely.
 *
 * [Deduplication](../guarantees.md#exactly-once-writes) adds one round trip to the first write to
 * each endpoint. An attempt that was rejected or changed nothing is executed again. The audit log
 * has a line for each attempt, with the same revision for a replay. These limits apply:
 *
 * - The default of 10 s for retries excludes time spent waiting on a connection that then breaks. A
 *   write makes at most 100 attempts over the network, unless `timeoutMs` is `Infinity`.
 * - Each member keeps 16 MiB of state, which counts toward the quota: 512 bytes per client and
 *   endpoint, 160 bytes per concurrent write, and the results. The oldest is evicted first. A
 *   client stops using a write session that has been idle for 2.5 minutes.
 * - Beyond 16,384 concurrent writes per client and endpoint, further ones get no request ID.
 * - A client that wrote before request IDs were enabled asks again with exponential backoff, from 1
 *   s up to 1 minute, and writes without IDs until then.
 * - A custom transport must set `carriesAnyPath`.
 * - A backup has no results, so a retry that spans a restore fails.
 * - Only the same user gets a stored result, and only while that user still has permission for the
 *   request. A retry fails if authentication was enabled since its write session was opened.
 * - Compaction, changes to users and members, and the Lock and Election RPCs use no request IDs.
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
