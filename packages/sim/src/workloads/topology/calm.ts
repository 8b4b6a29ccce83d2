/**
 * Replaces the faults of a seed with short message delays and at most a few handovers. Faults
 * excuse almost any error or delay. Without them, the client workloads can require that calls
 * succeed, leases survive and waiters wake promptly.
 */
import { memberDefaults } from '@quorate/server';
import { jitter, type MessageFaults } from '../../apps/message-faults.ts';
import { chance } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { WorkloadContext, WorkloadType } from '../workload.ts';

export const calmDelays: MessageFaults = { ...jitter, delayMsMax: 60 };

/** Time for the leader to enable write sessions, and for every process to open. */
const startupMs = 1_000;
/** How long a handover, and the leases of the process that exits, may delay the others. */
const handoverMs = 4_000;
const calms = new WeakMap<SimCluster, Calm>();

export const calmWorkload: WorkloadType = {
  name: 'client-calm',
  testsClient: true,
  isModifier: true,
  faultsMsMin: 8_000,
  // These inject faults of their own, or make calls fail.
  excludes: ['client-auth', 'client-backup', 'client-full-store', 'client-restores'],
  // With tiny limits, a member on a slow disk cannot keep up with the load, or needs snapshots.
  settings: () => {
    const { logWindowBytesMax, snapshotCatchUpEntries, snapshotBytesPerSecond } = memberDefaults;
    return { logWindowBytesMax, snapshotCatchUpEntries, snapshotBytesPerSecond };
  },
  start(context) {
    calms.set(context.cluster, new Calm(context));
    return {};
  },
};

/** Returns undefined in a seed with faults. */
export function calmOf(cluster: SimCluster): Calm | undefined {
  return calms.get(cluster);
}

/** Whether exactly-once writes are on, without limits that could make a retry fail. */
export function retriesEveryWrite({ exactlyOnce, sessionTtlMs, sessionBytesMax }: SimCluster['config']): boolean {
  const hasLimits = sessionTtlMs < memberDefaults.sessionTtlMs || sessionBytesMax < memberDefaults.sessionBytesMax;
  return exactlyOnce !== 'off' && !hasLimits;
}

export class Calm {
  readonly #context: WorkloadContext;
  #sinceMs = Number.POSITIVE_INFINITY;
  #handoverMs = Number.NEGATIVE_INFINITY;

  constructor(context: WorkloadContext) {
    const { cluster, scheduler } = context;
    this.#context = context;
    const hasLeader = cluster.waitFor(() => (cluster.leader() === undefined ? 'a leader' : undefined));
    cluster.spawn(hasLeader.then(() => (this.#sinceMs = scheduler.nowMs + startupMs)));
  }

  /** Whether the cluster has started, and the simulator has not yet begun to test its recovery. */
  get isInEffect(): boolean {
    const { scheduler, faultsMs } = this.#context;
    return scheduler.nowMs >= this.#sinceMs && scheduler.nowMs < faultsMs;
  }

  /** Whether nothing at all can have delayed a call since `sinceMs`. */
  isUndisturbedSince(sinceMs: number): boolean {
    return this.isInEffect && sinceMs >= Math.max(this.#sinceMs, this.#handoverMs + handoverMs);
  }

  /** In most seeds with exactly-once writes, calls `handOver` every few seconds. */
  planHandovers(handOver: () => string | undefined): void {
    const { cluster, scheduler, random, trace } = this.#context;
    if (!retriesEveryWrite(cluster.config) || chance(random, 25)) return;
    const next = (): void => {
      const text = this.isInEffect ? handOver() : undefined;
      if (text !== undefined) {
        this.#handoverMs = scheduler.nowMs;
        trace.addFault(text);
      }
      if (scheduler.nowMs < this.#context.faultsMs) scheduler.after(2_000 + random.below(1_000), next);
    };
    scheduler.after(1_000 + random.below(2_000), next);
  }
}
