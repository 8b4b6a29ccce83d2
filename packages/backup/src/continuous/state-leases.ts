/** The leases of a past state, from its full backup and the TTLs that were recorded with the changes. */
import type { LeaseId } from '@quorate/base';
import { LeaseRecord } from '@quorate/proto';
import type { ChangeRecord } from './change-file.ts';
import { bucketNames, type FullBackup } from './full-backup.ts';

export class StateLeases {
  readonly #inFull = new Map<LeaseId, number>();
  /** The latest TTL that was read. Up to 0.17.0, it follows the change that uses the lease. */
  readonly #recorded = new Map<LeaseId, number>();
  /** The TTL at the last change that used each lease, because an ID can be granted again with another. */
  readonly #atLastUse = new Map<LeaseId, number | undefined>();

  static async of(full: FullBackup): Promise<StateLeases> {
    const leases = new StateLeases();
    for await (const rows of full.rows(bucketNames.leases)) {
      for (const { value } of rows) {
        const { id, ttl } = full.decode(() => LeaseRecord.decode(value));
        leases.#inFull.set(id, ttl);
      }
    }
    return leases;
  }

  /** Whether a recorded change uses a lease whose TTL is unknown. */
  get hasUnknown(): boolean {
    for (const id of this.#atLastUse.keys()) if (this.ttlOf(id) === undefined) return true;
    return false;
  }

  /** Adds the next record after the full backup. */
  add({ lease, changes }: ChangeRecord): void {
    if (lease !== undefined) this.#recorded.set(lease.id, lease.ttl);
    for (const { kv } of changes) if (kv.lease !== 0n) this.#atLastUse.set(kv.lease, this.#recorded.get(kv.lease));
  }

  /** Returns the granted TTL in seconds, or undefined if the backup does not have it. */
  ttlOf(id: LeaseId): number | undefined {
    return this.#atLastUse.get(id) ?? this.#inFull.get(id) ?? this.#recorded.get(id);
  }

  /** Whether the full backup has the lease, with the TTL that it has in this state. */
  isInFull(id: LeaseId): boolean {
    return this.#inFull.has(id) && this.#inFull.get(id) === this.ttlOf(id);
  }
}
