/**
 * Polls the remaining TTL of the active members' leases, so that a standby knows when it may take
 * over.
 */
import type { Wakeup } from '@quorate/base';
import type { Space } from '@quorate/client';
import { retryDelayMs } from '@quorate/client/internal';
import type { ObservedLease } from './observed-lease.ts';
import type { GroupView } from './view.ts';

interface LeaseWatchOptions {
  readonly view: GroupView;
  /** Fires when the view changes or the signal is aborted. */
  readonly changed: Wakeup;
  readonly signal: AbortSignal;
  /** Whether this member could take over now. */
  readonly isNeeded: () => boolean;
}

/** The lease of an active member. */
interface HeldLease {
  readonly lease: bigint;
  readonly seen: ObservedLease;
}

/** A slower response would be too stale to use. */
const responseTimeoutMs = 1_000;

/** Resolves when the signal is aborted. */
export async function watchLeases(space: Space, options: LeaseWatchOptions): Promise<void> {
  const { clock } = space;
  const { view, changed, signal, isNeeded } = options;
  while (!signal.aborted) {
    const change = changed.wait();
    const holders = isNeeded() ? view.held.map((slot) => view.slot(slot).holder!) : [];
    const [next] = holders.sort((a, b) => a.seen.nextMs - b.seen.nextMs);
    if (next !== undefined && next.seen.nextMs <= clock.nowMs()) {
      await poll(space, next, signal);
      continue;
    }
    const timer = next && clock.after(next.seen.nextMs - clock.nowMs(), () => changed.notify());
    await change;
    timer?.cancel();
  }
}

async function poll({ clock, lease }: Space, { lease: id, seen }: HeldLease, signal: AbortSignal): Promise<void> {
  try {
    const { ttl, grantedTTL } = await lease.timeToLive(id, {}, { timeoutMs: responseTimeoutMs, signal });
    seen.observe({ receivedMs: clock.nowMs(), ttl, grantedTTL });
  } catch (error) {
    // The same error also prevents a takeover, and is reported there.
    seen.nextMs = clock.nowMs() + retryDelayMs(error) / 2;
  }
}
