/**
 * Interfaces of the appliers that execute committed requests. Appliers are decorators: guards wrap
 * the one that changes the state. An effect must depend only on the replicated state and the
 * request, never on time, configuration or whether a local caller is waiting.
 */
import type { Key, LeaseId, Steps } from '@quorate/base';
import type { Compaction, ReadTxn, WriteTxn } from '@quorate/mvcc';
import type { AlarmMember, Codec, InternalRaftRequest, OpParts } from '@quorate/proto';

/** The result of a request, with the data needed to build its response. */
export type Outcome =
  | OpParts
  | { readonly op: 'compaction'; readonly revision: number; readonly physical: Promise<void> }
  /** A response message, whose header is added on delivery. */
  | { readonly op: 'message'; readonly revision: number; readonly encode: () => Buffer }
  /** The request was executed, but its response exceeds the limit and was not built. */
  | { readonly op: 'oversized'; readonly revision: number }
  /** A result that consists only of the revision. */
  | { readonly op: 'done'; readonly revision: number };

/** Creates an outcome from the fields of a response message. */
export function messageOutcome<T>(revision: number, codec: Codec<T>, fields: Partial<T>): Outcome {
  return { op: 'message', revision, encode: () => codec.encode(codec.create(fields)) };
}

/**
 * A long-running request whose outcome is known after its last step. No other request may be
 * applied until then.
 */
export interface Unfinished {
  readonly op: 'steps';
  /** The remaining steps, which may throw the same errors as {@link Applier.apply}. */
  readonly steps: Steps<Outcome>;
}

/** Executes committed requests. */
export interface Applier {
  /**
   * Applies a request. If it is rejected, throws KvError without changing anything; any other error
   * means that the state can no longer be trusted. Reads that only serve the response stop
   * after about `responseBytesMax`, and the outcome is then `oversized`. With 0, nothing needs the
   * response, and they are skipped.
   */
  apply(request: InternalRaftRequest, responseBytesMax: number): Outcome | Unfinished;
}

/** The replicated key-value store that appliers read and write. */
export interface ReplicatedStore {
  readonly currentRevision: number;
  read(): ReadTxn;
  write(): WriteTxn;
  compact(revision: number): Compaction;
}

/** Checks whether a lease exists. */
export interface LeaseLookup {
  has(lease: LeaseId): boolean;
}

/** The replicated set of leases. All TTLs are in seconds. */
export interface LeaseTable extends LeaseLookup {
  /** Adds a lease. Throws KvError leaseNotFound (for id 0), leaseTtlTooLarge or leaseExist. */
  grant(lease: LeaseId, ttl: number): void;
  /** Returns a new, unsorted array of the attached keys. Throws KvError leaseNotFound. */
  attachedTo(lease: LeaseId): Key[];
  /** Removes a lease without keys. Throws KvError leaseNotFound. */
  revoke(lease: LeaseId): void;
  /** Records a lease's remaining TTL, or clears its checkpoint if 0. Unknown leases are ignored. */
  checkpoint(lease: LeaseId, remainingTtl: number): void;
}

/** The replicated set of active alarms. */
export interface AlarmTable {
  /** Returns whether any member raised an alarm of this AlarmType. */
  any(type: number): boolean;
  /** Alarms of one type, or all of them for NONE. */
  list(type?: number): AlarmMember[];
  /** Raises an alarm and returns it, even if it was already active. */
  activate(memberId: bigint, type: number): AlarmMember | undefined;
  /** Disarms an alarm and returns it, or undefined if it was not active. */
  deactivate(memberId: bigint, type: number): AlarmMember | undefined;
}
