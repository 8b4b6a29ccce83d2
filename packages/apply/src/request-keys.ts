/** Decides from their keys and leases whether two requests have the same effect in either order. */
import type { Key, LeaseId } from '@quorate/base';
import type { InternalRaftRequest, TxnRequest } from '@quorate/proto';
import type { LeaseTable } from './applier.ts';
import { intervalEndOf, KeyIntervals } from './key-intervals.ts';
import { keyOf, rangeEndOf } from './keys.ts';

/** A put, a delete, a range or a comparison. */
interface Operation {
  readonly key: Buffer;
  readonly rangeEnd?: Buffer;
  readonly lease?: LeaseId | undefined;
}

/** The keys that some requests can write, read or compare, in any branch, and the leases that they name. */
export class RequestKeys {
  readonly #keys = new KeyIntervals();
  readonly #leases = new Set<LeaseId>();

  /** Adds a request other than a revocation. */
  add(request: InternalRaftRequest): void {
    if (request.leaseGrant !== undefined) this.#leases.add(request.leaseGrant.id);
    for (const operation of operationsOf(request)) {
      this.#keys.add(...rangeOf(operation));
      if (operation.lease !== undefined) this.#leases.add(operation.lease);
    }
  }

  /** Returns whether `request`, which has no put or grant, shares a key or a lease with one that was added. */
  conflictsWith(request: InternalRaftRequest, leases: Pick<LeaseTable, 'attachedTo'>): boolean {
    if (request.leaseRevoke !== undefined) {
      const { id } = request.leaseRevoke;
      return this.#leases.has(id) || leases.attachedTo(id).some((key) => this.#keys.covers(key));
    }
    for (const operation of operationsOf(request)) {
      const [from, to] = rangeOf(operation);
      if (from < to && this.#keys.overlaps(from, to)) return true;
    }
    return false;
  }
}

/** Uses no recursion, because the depth of a queued transaction has not been validated yet. */
function* operationsOf({ put, deleteRange, txn }: InternalRaftRequest): Generator<Operation> {
  const single = put ?? deleteRange;
  if (single !== undefined) yield single;
  const txns: TxnRequest[] = txn === undefined ? [] : [txn];
  for (const { compare, success, failure } of txns) {
    yield* compare;
    for (const { requestPut, requestDeleteRange, requestRange, requestTxn } of [...success, ...failure]) {
      const operation = requestPut ?? requestDeleteRange ?? requestRange;
      if (operation !== undefined) yield operation;
      else if (requestTxn !== undefined) txns.push(requestTxn);
    }
  }
}

function rangeOf({ key, rangeEnd }: Operation): [from: Key, to: Key] {
  const from = keyOf(key);
  return [from, intervalEndOf(from, rangeEnd && rangeEndOf(rangeEnd))];
}
