/** Classifies the errors of calls for code that retries or batches them. */
import { KvError, Status } from '@quorate/proto';
import { RpcError } from './errors.ts';

/**
 * Returns true for an outage, a timeout or overload. Other errors, such as an oversized request, a
 * full store or a missing permission, would fail the same way on every retry.
 */
export function isTransient(error: unknown): boolean {
  if (!(error instanceof KvError || error instanceof RpcError)) return false;
  if (error.status === Status.UNAVAILABLE || error.status === Status.DEADLINE_EXCEEDED) return true;
  return error instanceof KvError && (error.code === 'tooManyRequests' || error.code === 'proposalDropped');
}

/** Returns true if the request itself was rejected, rather than interrupted on its way. */
export function isRejection(error: unknown): boolean {
  if (isTooLarge(error)) return true;
  return error instanceof KvError && error.status !== Status.CANCELLED && !isTransient(error);
}

export function isLeaseNotFound(error: unknown): boolean {
  return error instanceof KvError && error.code === 'leaseNotFound';
}

export function isNoSpace(error: unknown): boolean {
  return error instanceof KvError && error.code === 'noSpace';
}

export function isDenied(error: unknown): boolean {
  return error instanceof KvError && error.code === 'permissionDenied';
}

/** Matches the request size limits of the server, of its gRPC layer and of the client. */
export function isTooLarge(error: unknown): boolean {
  if (error instanceof KvError) return error.code === 'requestTooLarge';
  return error instanceof RpcError && error.status === Status.RESOURCE_EXHAUSTED;
}
