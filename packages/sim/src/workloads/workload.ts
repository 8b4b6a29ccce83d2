/** The interface between a simulation and the clients or operators that run in it. */
import type { Random } from '@quorate/base';
import type { SimCluster, SimConfig } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { Trace } from '../cluster/trace.ts';
import type { FaultInjector, FaultType } from '../faults/injector.ts';
import type { Scheduler } from '../scheduler.ts';
import type { LoadShape } from './client/load-shape.ts';

export interface WorkloadType {
  readonly name: string;
  /** Whether it tests the client library. A seed runs either such workloads or the others. */
  readonly testsClient?: boolean;
  /** Whether it changes how the client workloads run, instead of being one. */
  readonly isModifier?: boolean;
  /** Whether it runs only as the main workload of a seed, to which no client workload is then added. */
  readonly isOnlyMain?: boolean;
  /** Names of the seed kinds, workloads and fault types with which it cannot run. */
  readonly excludes?: readonly string[];
  /** Minimum duration of the fault phase, if it needs a long one. */
  readonly faultsMsMin?: number;
  /** Factor on that duration in remote seeds, for a workload that completes few steps per second. */
  readonly remoteScale?: number;
  /**
   * Whether it adds, removes or replaces members. The healthy quorum is then the whole cluster, and
   * the leader may change. At most one such workload runs in a seed.
   */
  readonly changesMembers?: boolean;
  /** Whether it cannot run together with a workload that changes members. */
  readonly needsFixedMembers?: boolean;
  /**
   * Whether its time limits hold even while a client is frozen. It then never gets a tiny budget,
   * which such a client would fill until it is evicted.
   */
  readonly needsFullBudget?: boolean;
  /** Cluster sizes to draw from, if it needs particular ones. */
  readonly sizes?: readonly number[];
  /** Workload-specific fault types, which make up about half of the plan. */
  readonly faults?: readonly FaultType[];
  /** Overrides member settings. */
  settings?(random: Random): Partial<SimConfig>;
  /** Called at time 0, just before the members start. */
  start(context: WorkloadContext): Workload;
}

export interface WorkloadContext {
  readonly cluster: SimCluster;
  readonly scheduler: Scheduler;
  /** This workload's own random stream. */
  readonly random: Random;
  readonly trace: Trace;
  readonly injector: FaultInjector;
  readonly load: LoadShape;
  /** Duration of the fault phase. */
  readonly faultsMs: number;
  /** Adds to a count in the report, such as `leases granted`. */
  tally(name: string, count?: number): void;
}

/**
 * A running workload. It uses keys under its own prefix, and reports a violation at any time with
 * `scheduler.fail(error)`.
 */
export interface Workload {
  /** Extends the fault phase until it resolves. */
  readonly finished?: Promise<void>;
  /**
   * Announces that `members` are a connected quorum with a stable leader, and will have no more
   * faults. Faults of the other members stay in place.
   */
  healed?(members: readonly SimMember[]): void;
  /**
   * Names the progress that is still missing, or returns undefined. It is polled after
   * {@link healed} and again after {@link stop}, and must return undefined within a minute.
   */
  waitingFor?(): string | undefined;
  /** The time that throttled snapshots add to that minute. */
  transferMs?(): number;
  /** Starts no more operations. All members are healthy from now on. */
  stop?(): void;
  /**
   * Rejects if the faults have left a member unable to do its duties. Called once the cluster has
   * converged, and before a restart could hide that.
   */
  probe?(): Promise<void>;
  /**
   * Returns the violations, once the cluster has converged and possibly restarted. It may make
   * requests, because virtual time still runs.
   */
  check?(): readonly string[] | Promise<readonly string[]>;
  /** Injects faults of its own, and rejects on a violation. Called after the checks of all workloads. */
  drill?(): Promise<void>;
}
