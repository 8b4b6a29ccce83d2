/**
 * Detects an expired client certificate, for which servers close the connection without a reason.
 */
import { RpcError } from '@quorate/client';

/** Returns an error that names the expiry, or undefined if `error` has another cause. */
export function withExpiry(error: unknown, endsAt: Date | undefined, wallMs: number): Error | undefined {
  if (!(error instanceof RpcError) || endsAt === undefined || endsAt.getTime() > wallMs) return undefined;
  return new Error(`the certificate expired at ${endsAt.toISOString()}`, { cause: error });
}
