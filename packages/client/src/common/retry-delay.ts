/** The delay between the retries of a background task. */
import { KvError, Status } from '@quorate/proto';

/**
 * Returns the delay in milliseconds before a background task retries. It is longer after a
 * rejection, such as a failed login, which tends to persist and is expensive for the cluster.
 */
export function retryDelayMs(failure: unknown): number {
  return failure instanceof KvError && failure.status !== Status.UNAVAILABLE ? 5_000 : 1_000;
}
