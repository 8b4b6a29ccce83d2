/** The leases of a past state, from its full backup and the TTLs that were recorded with the changes. */
import type { LeaseId } from '@quorate/base';
import { expiredTtlOf } from '@quorate/lease';
import { LeaseRecord } from '@quorate/proto';
import type { ChangeRecord } from './change-file.ts';
import { bucketNames, type FullBackup } from './full-backup.ts';

/** How far the recorder's clock may lag behind the deadline of a lease that has expired. */
const clockSkewMs = 10_000;

export class StateLeases {
  #fullMs = 0;
  /** When each lease without a recorded TTL was first seen. It had ended by then. */
  readonly #endedMs = new Map<LeaseId, number>();
  /** The TTLs that were derived from IDs, because that is too slow to repeat for each key. */
  readonly #derived = new Map<LeaseId, number | undefined>();
  readonly #inFull = new Map<LeaseId, number>();
  /** The latest TTL that was read. Up to 0.17.0, it follows the change that uses the lease. */
  readonly #recorded = new Map<LeaseId, number>();
  /** The TTL at the last change that used each lease, because an ID can be granted again with another. */
  readonly #atLastUse = new Map<LeaseId, number | undefined>();

  static async of(full: FullBackup, fullMs: number): Promise<StateLeases> {
    const leases = new StateLeases();
    leases.#fullMs = fullMs;
    for await (const rows of full.rows(bucketNames.leases)) {
      for (const { value } of rows) {
        const { id, ttl } = full.decode(() => LeaseRecord.decode(value));
        leases.#inFull.set(id, ttl);
      }
    }
    return leases;
  }

  /** Adds the next record after the full backup. */
  add({ lease, changes, timeMs }: ChangeRecord): void {
    if (lease !== undefined) this.#recorded.set(lease.id, lease.ttl);
    for (const { kv } of changes) {
      if (kv.lease === 0n) continue;
      const ttl = this.#recorded.get(kv.lease);
      this.#atLastUse.set(kv.lease, ttl);
      if (ttl === undefined && !this.#endedMs.has(kv.lease)) this.#endedMs.set(kv.lease, timeMs);
    }
  }

  /** Returns the granted TTL in seconds, or undefined if the backup does not have it. */
  ttlOf(id: LeaseId): number | undefined {
    return this.#atLastUse.get(id) ?? this.#inFull.get(id) ?? this.#recorded.get(id) ?? this.#derive(id);
  }

  /** Whether the full backup has the lease, with the TTL that it has in this state. */
  isInFull(id: LeaseId): boolean {
    return this.#inFull.has(id) && this.#inFull.get(id) === this.ttlOf(id);
  }

  /** Only the granted TTL keeps the deadline in an ID valid. With any other, its expired keys would return. */
  #derive(id: LeaseId): number | undefined {
    if (!this.#derived.has(id)) {
      this.#derived.set(id, expiredTtlOf(id, (this.#endedMs.get(id) ?? this.#fullMs) + clockSkewMs));
    }
    return this.#derived.get(id);
  }
}
