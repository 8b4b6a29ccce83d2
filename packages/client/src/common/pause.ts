/** Delays between retries. */
import type { Clock } from '@quorate/base';
import { KvError, Status } from '@quorate/proto';

/** Resolves after `delayMs`, or as soon as the signal is aborted. */
export function pause(clock: Clock, delayMs: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel();
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.after(delayMs, end);
    signal?.addEventListener('abort', end, { once: true });
    if (signal?.aborted === true) end();
  });
}

/**
 * Returns the delay in milliseconds before a background task retries. It is longer after a
 * rejection, such as a failed login, which tends to persist and is expensive for the cluster.
 */
export function retryDelayMs(failure: unknown): number {
  return failure instanceof KvError && failure.status !== Status.UNAVAILABLE ? 5_000 : 1_000;
}
