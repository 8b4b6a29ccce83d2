/**
 * The durations and messages of read leases, which holders and leaders share. The safety argument
 * is in docs/internals/read-leases.md.
 */
import type { Clock } from '@quorate/base';
import { type Message, MessageType } from '@quorate/proto';

/**
 * How long a holder uses a lease, from when it sent the request. This and {@link holdMs} are not
 * settings, because a new leader must know them for leases that it did not grant.
 */
export const leaseMs = 400;
/** How long a leader honors a lease. Clock rates may differ by the ratio to {@link leaseMs}. */
export const holdMs = 500;

/** The holder's monotonic and wall clocks when it sent the request. */
export interface LeaseStart {
  readonly sentMs: number;
  readonly sentWallMs: number;
}

/** The context of every read lease message. A grant echoes that of its request. */
export interface LeaseContext extends LeaseStart {
  /** A random ID of the holder's process, which keeps late messages from outliving a restart. */
  readonly processId: bigint;
}

const contextBytes = 24;

export function isLeaseValid({ sentMs, sentWallMs }: LeaseStart, nowMs: number, clock: Pick<Clock, 'wallMs'>): boolean {
  if (nowMs - sentMs >= leaseMs) return false;
  // The monotonic clock may have stopped while the host was suspended.
  const wallElapsedMs = clock.wallMs() - sentWallMs;
  return wallElapsedMs >= 0 && wallElapsedMs < leaseMs;
}

export function isReadLeaseMessage({ type }: Message): boolean {
  return type >= MessageType.MSG_READ_LEASE && type <= MessageType.MSG_READ_LEASE_RELEASE;
}

export function encodeLeaseContext({ processId, sentMs, sentWallMs }: LeaseContext): Buffer {
  const context = Buffer.allocUnsafe(contextBytes);
  context.writeBigUInt64BE(processId, 0);
  context.writeDoubleBE(sentMs, 8);
  context.writeDoubleBE(sentWallMs, 16);
  return context;
}

/** Returns undefined for a malformed context. */
export function decodeLeaseContext(context: Buffer): LeaseContext | undefined {
  if (context.length !== contextBytes) return undefined;
  return {
    processId: context.readBigUInt64BE(0),
    sentMs: context.readDoubleBE(8),
    sentWallMs: context.readDoubleBE(16),
  };
}
