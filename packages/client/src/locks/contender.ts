/** What a lock or an election needs from the lease that owns its key, and that key's position. */
import type { GetOptions } from '../kv/ranges.ts';
import type { Space } from '../space/space.ts';

/**
 * The owner of locks and candidacies: a {@link Session}, or a member acting for a remote client.
 */
export interface Contender {
  /** The client or namespace that stores its keys. */
  readonly space: Space;
  /** The lease to which its keys are attached. */
  readonly lease: bigint;
  /** Human-readable owner, stored as the value of its locks. Default: none. */
  readonly owner?: string;
  /** Aborted when it must stop using its locks and stop waiting for others. */
  readonly done: AbortSignal;
  /** False if the lease may have expired. */
  readonly isAlive: boolean;
  /**
   * Waits behind ordinary keys under a lock's name instead of failing, as etcd's Lock service does.
   */
  readonly waitsForAnyKey?: boolean;
}

/** A position in the queue of a lock or an election: a key and its create revision. */
export interface QueuePosition {
  readonly key: Buffer;
  readonly revision: number;
}

/** Selects the front of a queue. It is not `keysOnly`, because etcd may leave the lease out of such a response. */
export const oldest: GetOptions = { prefix: true, sortBy: 'CREATE', order: 'ASCEND', limit: 1 };
