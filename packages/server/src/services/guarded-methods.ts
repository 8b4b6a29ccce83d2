/**
 * Wraps a member's services with request guards and metrics, for both network and in-process calls.
 */

import type { Clock } from '@quorate/base';
import { type InstrumentOptions, instrument, LeaderMonitor, learnerGuard, type ServiceMethod } from '@quorate/rpc';

/** The state of a member that the guards read. */
export interface GuardedMember {
  readonly config: { readonly electionMs: number };
  readonly leadership: { readonly leaderlessSinceMs: number | undefined };
  readonly isLearner: boolean;
}

export interface GuardedMethods {
  readonly methods: readonly ServiceMethod[];
  /** Stops the leader monitor, which cancels require-leader streams when there is no leader. */
  readonly stop: () => void;
}

/** Instruments `methods` with metrics and the standard guards. `guards` adds the caller's own. */
export function guardedMethods(
  member: GuardedMember,
  methods: readonly ServiceMethod[],
  { clock, guards, ...options }: Omit<InstrumentOptions, 'keepers'> & { readonly clock: Clock },
): GuardedMethods {
  const { electionMs } = member.config;
  const leaderlessSinceMs = (): number | undefined => member.leadership.leaderlessSinceMs;
  const monitor = new LeaderMonitor({ clock, electionMs, leaderlessSinceMs });
  monitor.start();
  const all = [learnerGuard(() => member.isLearner), ...guards, monitor.guard];
  return {
    methods: instrument(methods, { ...options, guards: all, keepers: [monitor] }),
    stop: () => monitor.stop(),
  };
}
