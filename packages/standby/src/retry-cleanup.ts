/** Retries a member's cleanup in the background while the cluster is unavailable. */
import { type Clock, sleep } from '@quorate/base';
import { ClosedError } from '@quorate/client';
import { KvError, Status } from '@quorate/proto';

const retryIntervalMs = 1_000;
const retryTtls = 5;

/**
 * Resolves after the first attempt, and keeps retrying for several times `ttl` seconds, because a
 * newly elected leader resets every lease to its full TTL. Never rejects.
 */
export async function retryCleanup(clock: Clock, ttl: number, attempt: () => Promise<unknown>): Promise<void> {
  if (!(await isDone(attempt))) void retryInBackground(clock, ttl, attempt);
}

async function retryInBackground(clock: Clock, ttl: number, attempt: () => Promise<unknown>): Promise<void> {
  const untilMs = clock.nowMs() + ttl * 1_000 * retryTtls;
  do await sleep(clock, retryIntervalMs);
  while (clock.nowMs() < untilMs && !(await isDone(attempt)));
}

/** Returns false if the attempt failed with an error that is worth retrying. */
async function isDone(attempt: () => Promise<unknown>): Promise<boolean> {
  try {
    await attempt();
    return true;
  } catch (error) {
    return error instanceof ClosedError || (error instanceof KvError && error.status !== Status.UNAVAILABLE);
  }
}
