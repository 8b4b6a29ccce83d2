/**
 * Wraps a member's services with request guards and metrics, for both network and in-process calls.
 */

import { type Clock, silentMeter } from '@quorate/base';
import { boundedCodec, kvService } from '@quorate/proto';
import { type InstrumentOptions, instrument, LeaderMonitor, learnerGuard, type ServiceMethod } from '@quorate/rpc';
import { identifiedWrites, sessionMethods } from './identified-writes.ts';
import type { MemberServices } from './services.ts';

/** The state of a member that the guards read. */
export interface GuardedMember extends Pick<MemberServices, 'access' | 'sessions'> {
  readonly config: { readonly electionMs: number; readonly maxTxnOps: number };
  readonly leadership: { readonly leaderlessSinceMs: number | undefined };
  readonly isLearner: boolean;
  fail(error: unknown): void;
}

export interface GuardedMethods {
  readonly methods: readonly ServiceMethod[];
  /** Adds reads that needed no call to the gRPC metrics of Range or Txn. */
  readonly countCached: (readCount: number, isTxn?: boolean) => void;
  /** Stops the leader monitor, which cancels require-leader streams when there is no leader. */
  readonly stop: () => void;
}

/**
 * Instruments `methods` with metrics and the standard guards, and adds the methods of exactly-once
 * writes. `guards` adds the caller's own. Every transport decodes with the codecs of the result,
 * which bound the memory of a request.
 */
export function guardedMethods(
  member: GuardedMember,
  methods: readonly ServiceMethod[],
  { clock, guards, ...options }: Omit<InstrumentOptions, 'keepers' | 'onFatal'> & { readonly clock: Clock },
): GuardedMethods {
  const { electionMs, maxTxnOps } = member.config;
  const leaderlessSinceMs = (): number | undefined => member.leadership.leaderlessSinceMs;
  const monitor = new LeaderMonitor({ clock, electionMs, leaderlessSinceMs });
  monitor.start();
  const learner = learnerGuard(() => member.isLearner);
  // A rethrown error would crash an application that handles fatal errors itself.
  const onFatal = (error: unknown): void => member.fail(error);
  const guarded = instrument(methods, {
    ...options,
    onFatal,
    guards: [learner, ...guards, monitor.guard],
    keepers: [monitor],
  });
  // The gRPC metrics list only etcd's methods.
  const unmetered = { meter: silentMeter, onFatal, guards: [learner, monitor.guard], keepers: [] };
  const range = guarded.find(({ path }) => path === kvService.methods.range.path);
  const txn = guarded.find(({ path }) => path === kvService.methods.txn.path);
  const all = [...guarded, ...identifiedWrites(guarded), ...instrument(sessionMethods(member), unmetered)];
  return {
    countCached: (readCount, isTxn) => (isTxn ? txn : range)?.stats.countCached(readCount),
    methods: all.map((method) => ({ ...method, request: boundedCodec(method.request, maxTxnOps) })),
    stop: () => monitor.stop(),
  };
}
