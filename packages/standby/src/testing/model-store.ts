/**
 * A minimal store for testing decisions: transactions with equality comparisons, expiring leases,
 * and an event log that each observer reads at its own pace.
 */
import { type Compare, CompareCompareTarget, KeyValue, type RequestOp, type TxnRequest } from '@quorate/proto';
import type { LeaseResponse } from '../observed-lease.ts';

export interface ModelEvent {
  readonly isDelete: boolean;
  readonly kv: KeyValue;
}

export class ModelStore {
  revision = 1;
  readonly events: ModelEvent[] = [];
  readonly kvs: Map<string, KeyValue> = new Map();
  readonly #leases = new Map<bigint, { readonly ttlMs: number; untilMs: number }>();
  #nextLease = 1n;

  grant(ttlMs: number, nowMs: number): bigint {
    const id = this.#nextLease++;
    this.#leases.set(id, { ttlMs, untilMs: nowMs + ttlMs });
    return id;
  }

  /** Returns false if the lease has expired. */
  renew(id: bigint, nowMs: number): boolean {
    const lease = this.#leases.get(id);
    if (lease !== undefined) lease.untilMs = nowMs + lease.ttlMs;
    return lease !== undefined;
  }

  /** Returns the equivalent of a LeaseTimeToLive response. */
  timeToLive(id: bigint, nowMs: number): LeaseResponse {
    const { ttlMs, untilMs } = this.#leases.get(id) ?? { ttlMs: 0, untilMs: nowMs - 1_000 };
    return { receivedMs: nowMs, ttl: Math.floor((untilMs - nowMs) / 1_000), grantedTTL: ttlMs / 1_000 };
  }

  revoke(id: bigint): void {
    this.#leases.delete(id);
    this.#write(() => {
      for (const [key, { lease }] of [...this.kvs]) if (lease === id) this.#delete(key);
    });
  }

  /** Revokes the expired leases. */
  advance(nowMs: number): void {
    for (const [id, { untilMs }] of [...this.#leases]) if (untilMs <= nowMs) this.revoke(id);
  }

  put(key: string, value: object): void {
    this.#write(() => this.#put(Buffer.from(key), Buffer.from(JSON.stringify(value)), 0n));
  }

  /** Returns whether the transaction succeeded. Its revision is then the store's current one. */
  txn({ compare = [], success = [], failure = [] }: Partial<TxnRequest>): boolean {
    const succeeded = compare.every((one) => this.#holds(one));
    const ops = this.#flatten(succeeded ? success : failure);
    const leases = ops.flatMap(({ requestPut }) => requestPut?.lease ?? 0n);
    if (leases.some((lease) => lease !== 0n && !this.#leases.has(lease))) return false;
    this.#write(() => {
      for (const { requestPut, requestDeleteRange } of ops) {
        const put = requestPut?.ignoreValue === true ? this.kvs.get(requestPut.key.toString()) : requestPut;
        if (put !== undefined) this.#put(put.key, put.value, put.lease);
        if (requestDeleteRange !== undefined) this.#delete(requestDeleteRange.key.toString());
      }
    });
    return succeeded;
  }

  /** Replaces nested transactions with the branches that they take. */
  #flatten(ops: readonly RequestOp[]): RequestOp[] {
    return ops.flatMap((op) => {
      if (op.requestTxn === undefined) return [op];
      const { compare, success, failure } = op.requestTxn;
      return this.#flatten(compare.every((one) => this.#holds(one)) ? success : failure);
    });
  }

  /** Applies all changes in one revision. */
  #write(change: () => void): void {
    const before = this.events.length;
    this.revision += 1;
    change();
    if (this.events.length === before) this.revision -= 1;
  }

  #put(key: Buffer, value: Buffer, lease: bigint): void {
    const createRevision = this.kvs.get(key.toString())?.createRevision ?? this.revision;
    const kv = KeyValue.create({ key, value, lease, createRevision, modRevision: this.revision });
    this.kvs.set(key.toString(), kv);
    this.events.push({ isDelete: false, kv });
  }

  #delete(key: string): void {
    if (!this.kvs.delete(key)) return;
    this.events.push({ isDelete: true, kv: KeyValue.create({ key: Buffer.from(key), modRevision: this.revision }) });
  }

  #holds({ key, target, createRevision, modRevision, lease }: Compare): boolean {
    const kv = this.kvs.get(key.toString());
    if (target === CompareCompareTarget.LEASE) return kv?.lease === lease;
    if (target === CompareCompareTarget.CREATE) return (kv?.createRevision ?? 0) === createRevision;
    return (kv?.modRevision ?? 0) === modRevision;
  }
}
