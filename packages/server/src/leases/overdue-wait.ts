/**
 * Delays the end of startup until the keys whose deadline has passed are gone from this member, so
 * that no read path has to check deadlines. Only the leader judges which leases are overdue. One
 * that knows no deadlines reports none.
 */
import { type Clock, Deferred, sleep } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';

export interface OverdueWaitOptions {
  readonly clock: Clock;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  /** Returns the number of local leases with a deadline, or undefined while no state is open. */
  readonly deadlineCount: () => number | undefined;
  /** Resolves with the number of overdue leases that the leader has yet to revoke. Rejects with KvError. */
  readonly queryOverdue: () => Promise<number>;
  readonly stopping: () => boolean;
  /** How long to wait without progress, as on a full disk. */
  readonly stallMs: number;
}

const retryDelayMs = 50;

/** Resolves with false if overdue keys may remain. */
export async function overdueRevoked(options: OverdueWaitOptions): Promise<boolean> {
  const { clock, deadlineCount, stopping, stallMs } = options;
  // A request can time out while a large backlog is applied, so the local count shows progress too.
  const fewest = { overdue: Number.POSITIVE_INFINITY, local: Number.POSITIVE_INFINITY };
  let progressMs = clock.nowMs();
  while (deadlineCount() !== 0 && !stopping()) {
    const leftMs = progressMs + stallMs - clock.nowMs();
    if (leftMs <= 0) return false;
    const timeout = new Deferred<undefined>();
    const timer = clock.after(leftMs, () => timeout.resolve(undefined));
    const overdue = await Promise.race([overdueCount(options), timeout.promise]).finally(() => timer.cancel());
    if (overdue === 0) break;
    const local = deadlineCount() ?? fewest.local;
    if ((overdue ?? fewest.overdue) < fewest.overdue || local < fewest.local) progressMs = clock.nowMs();
    fewest.overdue = Math.min(fewest.overdue, overdue ?? fewest.overdue);
    fewest.local = Math.min(fewest.local, local);
    if (overdue === undefined) await sleep(clock, retryDelayMs);
  }
  return true;
}

/** Resolves with 0 once this member has applied the revocations, and with undefined if a request fails. */
async function overdueCount({ queryOverdue, reads }: OverdueWaitOptions): Promise<number | undefined> {
  try {
    const count = await queryOverdue();
    if (count === 0) await caughtUp(reads);
    return count;
  } catch (error) {
    if (error instanceof KvError) return undefined;
    throw error;
  }
}
