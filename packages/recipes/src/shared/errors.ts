/** Separates the errors that a retry can fix from permanent ones. */
import { KvError, RpcError, StatusCode } from '@quorate/client';

/**
 * Returns true for an outage, a timeout or overload. Other errors, such as an oversized request, a
 * full store or a missing permission, would fail the same way on every retry.
 */
export function isTransient(error: unknown): boolean {
  if (!(error instanceof KvError || error instanceof RpcError)) return false;
  if (error.status === StatusCode.UNAVAILABLE || error.status === StatusCode.DEADLINE_EXCEEDED) return true;
  return error instanceof KvError && (error.code === 'tooManyRequests' || error.code === 'proposalDropped');
}
