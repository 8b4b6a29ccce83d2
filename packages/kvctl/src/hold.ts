/** Keeps a lease alive for the duration of `lock` or `elect`, and revokes it afterward. */
import { LeaseLostError, Session as LeaseSession } from '@quorate/client';
import { isLeaseNotFound } from '@quorate/client/internal';
import { Exit, ExitError } from './exit.ts';
import { aborted, untilInterrupted } from './interrupt.ts';
import type { Session } from './session.ts';

/** A live lease, and a signal that an interrupt aborts. */
export interface Holding {
  readonly lease: LeaseSession;
  /** The requested TTL in seconds. */
  readonly ttl: number;
  readonly stop: AbortSignal;
}

export interface HoldOptions {
  /** Lease TTL in seconds. As in etcd's client, 0 or less means 60. */
  readonly ttl: number;
  /** Error message if the lease is lost while waiting. */
  readonly lost: string;
}

const ttlDefault = 60;

/** Runs `body` with a lease, and always revokes the lease afterward. */
export function hold(
  { client, call, terminal }: Session,
  { ttl: given, lost }: HoldOptions,
  body: (holding: Holding) => Promise<void>,
): Promise<void> {
  const ttl = given > 0 ? given : ttlDefault;
  const run = async (stop: AbortSignal): Promise<void> => {
    const lease = await LeaseSession.open(client, { ttl, signal: stop });
    try {
      await body({ lease, ttl, stop });
    } catch (error) {
      throw isLost(error) ? new ExitError(Exit.error, lost) : error;
    } finally {
      // Revocation fails if the lease has expired or the cluster is unreachable. The lease expires
      // either way.
      await lease.close(call).catch(() => {});
    }
  };
  return untilInterrupted(terminal, run);
}

function isLost(error: unknown): boolean {
  return error instanceof LeaseLostError || isLeaseNotFound(error);
}

/** Resolves on an interrupt. Throws ExitError with `message` if the lease is lost first. */
export async function untilStopped({ lease, stop }: Holding, message: string): Promise<void> {
  await Promise.race([aborted(stop), aborted(lease.done)]);
  if (!stop.aborted) throw new ExitError(Exit.error, message);
}
