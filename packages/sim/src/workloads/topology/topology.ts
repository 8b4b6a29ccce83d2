/**
 * How the applications of a seed reach the cluster: with a remote client, or with a handle from
 * `open()`. Client workloads run unchanged over each topology.
 */
import type { Clock } from '@quorate/base';
import type { Services } from '@quorate/client/internal';
import type { AppContext, SimApp } from '../../apps/sim-app.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import type { ProductTimers } from './product-timers.ts';

/** A process and its connection to the cluster. */
export interface Handle extends Pick<AppContext, 'process' | 'id'> {
  readonly app: SimApp;
  readonly db: Services;
  /** The clock for the application's own timers. It has the same time as that of `db`. */
  readonly clock: Clock;
  readonly timers: ProductTimers;
  /** Whether an embedded handle is being closed, or its process has exited. */
  isClosing(): boolean;
}

/** One instance of a workload's code. */
export interface Role {
  readonly name: string;
  /** Exempts it from planned faults, if it has a process of its own. */
  readonly isReliable: boolean;
  /** Runs in each process of the instance. A rejection fails the simulation. */
  main(handle: Handle): Promise<void>;
}

export interface Topology {
  /** Whether every call crosses the network to a client port. */
  readonly isRemote: boolean;
  /** Whether writes carry request IDs once the cluster offers them. */
  readonly usesRequestIds: boolean;
  /** Whether the faults have ended, and the applications can reach every member. */
  readonly isHealthy: boolean;
  /** The total time so far during which a restart or an election may have delayed calls. */
  readonly downtimeMs: number;
  run(role: Role): void;
  /** Ends the faults of the applications. Each workload calls it. */
  healed(members: readonly SimMember[]): void;
  /** Ends the remaining message delays. Each workload calls it. */
  stop(): void;
}

/** The topology of each cluster whose applications embed their members. */
export const embeddedTopologies: WeakMap<SimCluster, Topology> = new WeakMap();
