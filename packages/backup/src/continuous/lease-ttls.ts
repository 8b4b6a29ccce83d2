/**
 * Fetches and records the granted TTL of each lease that a key uses, which watch events do not
 * carry. Nothing is recorded for a lease that expires or is revoked before the response.
 */
import type { LeaseId } from '@quorate/base';
import type { Change } from './change-format.ts';
import type { ChangeWriter } from './change-writer.ts';
import type { RecorderOptions } from './recorder-options.ts';

/** Size at which the set of requested leases is cleared. A repeated request is harmless. */
const requestedMax = 100_000;
/** Queue limit. The TTLs of further leases stay unknown. */
const queuedMax = 100_000;
const concurrentRequestsMax = 32;
const timeoutMs = 5_000;

export class LeaseTtls {
  readonly #options: Pick<RecorderOptions, 'cluster' | 'signal'>;
  readonly #writer: ChangeWriter;
  readonly #requested = new Set<LeaseId>();
  readonly #queued = new Set<LeaseId>();
  #fetching: Promise<void> | undefined;

  constructor(options: Pick<RecorderOptions, 'cluster' | 'signal'>, writer: ChangeWriter) {
    this.#options = options;
    this.#writer = writer;
  }

  /** Fetches the TTLs of new leases in these changes, in the background. */
  fetchFor(changes: readonly Change[]): void {
    for (const { kv } of changes) {
      if (kv.lease === 0n || this.#requested.has(kv.lease) || this.#queued.size >= queuedMax) continue;
      if (this.#requested.size >= requestedMax) this.#requested.clear();
      this.#requested.add(kv.lease);
      this.#queued.add(kv.lease);
    }
    if (this.#queued.size > 0) this.#fetching ??= this.#fetchAll();
  }

  /** Resolves when all queued requests have completed. */
  async settled(): Promise<void> {
    await this.#fetching;
  }

  /** Drops the queue, and waits for requests in flight. */
  async close(): Promise<void> {
    this.#queued.clear();
    await this.#fetching;
  }

  async #fetchAll(): Promise<void> {
    while (this.#queued.size > 0) {
      const batch: LeaseId[] = [];
      for (const id of this.#queued) if (batch.push(id) >= concurrentRequestsMax) break;
      for (const id of batch) this.#queued.delete(id);
      await Promise.all(batch.map((id) => this.#fetch(id)));
    }
    this.#fetching = undefined;
  }

  /**
   * Never rejects: a lease without a TTL is restored with a short one, and the writer reports its
   * own failures.
   */
  async #fetch(id: LeaseId): Promise<void> {
    const { cluster, signal } = this.#options;
    try {
      const { grantedTTL } = await cluster.lease.timeToLive(id, {}, { timeoutMs, signal });
      if (grantedTTL > 0) await this.#writer.lease(id, grantedTTL);
    } catch {
      this.#requested.delete(id);
    }
  }
}
