/**
 * What a `db` handle is connected to. Replicas nest: one that chooses between a member in this
 * process and a remote one is itself a replica.
 */
import type { Channel } from '@quorate/client/internal';

/** Describes the member behind a replica. */
export interface ReplicaStatus {
  /** The member's id, or 0n if the replica runs no member. */
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The id of the leader, or 0n if none is known. */
  readonly leader: bigint;
  readonly clientPorts: readonly number[];
  readonly metricsPorts: readonly number[];
  /** When a fleet's replica last moved to a cluster that may lack what it had seen, or 0. */
  readonly storeReplacedAtMs?: number;
}

/**
 * Each mode asks the leader to take the replica's seat, and resolves once it has none. The others
 * also resolve earlier, with the seat kept:
 * - `leaveIfSpare`, as soon as the seat cannot move, for lack of a spare or a quorum.
 * - `awaitSafeExit`, once the quorum does not depend on this replica. It follows `leaveIfSpare`.
 */
export type LeaveMode = 'leave' | 'leaveIfSpare' | 'awaitSafeExit';

/** One participant in a cluster, as seen by the application. */
export interface Replica {
  /** Carries calls with the permissions of the embedding application. */
  readonly channel: Channel;
  /** The current status. Reading it is cheap. */
  readonly status: ReplicaStatus;
  /** Resolves when the member, if any, has freed the space of all compacted history. */
  compacted(): Promise<void>;
  /** Leaves the cluster permanently, if the replica supports that. Idempotent. */
  leave?(mode?: LeaveMode): Promise<void>;
  /** Stops the replica. Calls in flight fail with UNAVAILABLE. */
  close(): Promise<void>;
}
