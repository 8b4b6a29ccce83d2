/**
 * Serves linearizable reads without a read index while this member's log is known to contain every
 * committed entry: it is the sole voter, or holds a read lease. A read that no unapplied entry could
 * affect then runs on the applied state. Every other read falls back to {@link ReadIndex}.
 */
import { type Clock, type Counter, type Key, type Meter, silentMeter } from '@quorate/base';
import type { RangeRequest, TxnRequest } from '@quorate/proto';
import { type RawNode, Role } from '@quorate/raft';
import { PendingWrites } from './pending-writes.ts';
import type { ReadDone, ReadIndex } from './read-index.ts';
import type { ReadLeaseHolder } from './read-lease-holder.ts';
import type { ReadLeaseState } from './replicated-state-machine.ts';

export interface LocalReadsOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly rawNode: Pick<
    RawNode,
    'role' | 'term' | 'isOwnQuorum' | 'committedIndex' | 'lastIndex' | 'hasPendingSnapshot' | 'entries'
  >;
  /** The Raft loop, which runs `fn` at the start of its next turn. */
  readonly node: { call(fn: () => void): void };
  readonly reads: Pick<ReadIndex, 'confirm'>;
  readonly state: Pick<ReadLeaseState, 'appliedIndex' | 'leaseOf'>;
  /** Undefined unless this member has the `localReads` setting. */
  readonly lease: Pick<ReadLeaseHolder, 'renew'> | undefined;
}

/**
 * Limits of the local reads in one event loop iteration; further reads wait for the next. A local
 * read needs no I/O, so a loop of them would otherwise keep the member from acknowledging writes.
 * Shorter bursts split the writes between those reads into smaller batches, which costs CPU time.
 */
const burstMs = 1;
export const burstReadsMax = 256;

export class LocalReads {
  readonly #options: LocalReadsOptions;
  readonly #pending: PendingWrites;
  readonly #local: Counter;
  readonly #fallbacks: Counter;
  #isStopped = false;
  #burstStartMs = 0;
  #burstReads = 0;
  /** Reads that were found safe, and wait for the next event loop iteration or Raft turn. */
  #deferred: ReadDone[] = [];

  constructor(options: LocalReadsOptions) {
    this.#options = options;
    this.#pending = new PendingWrites(options);
    // The series show whether the `localReads` setting pays off, so other members have none.
    const meter = options.lease === undefined ? silentMeter : options.meter;
    const reads = {
      name: 'quorate_local_reads_total',
      help: 'Linearizable reads that were served locally, or that fell back to a read index.',
    };
    this.#local = meter.counter({ ...reads, labels: { result: 'local' } });
    this.#fallbacks = meter.counter({ ...reads, labels: { result: 'fallback' } });
  }

  /**
   * Calls `done` when a linearizable read may run, possibly before this returns. `valuesOnly` is the
   * request of a caller that ignores the store's revision, which may then be stale.
   */
  confirm(done: ReadDone, valuesOnly: RangeRequest | TxnRequest | undefined): void {
    const { clock, rawNode, lease, reads } = this.#options;
    const nowMs = clock.nowMs();
    const hasAllCommits = lease?.renew(nowMs) === true || rawNode.isOwnQuorum;
    if (hasAllCommits && !this.#isStopped && this.#isCurrent(valuesOnly)) {
      this.#local.add();
      this.#run(done, nowMs);
    } else {
      this.#fallbacks.add();
      reads.confirm(done);
    }
  }

  /** Uses up the burst of this event loop iteration, so that its further reads are deferred. */
  exhaustBurst(): void {
    if (this.#burstReads === 0) this.#options.clock.soon(this.#endBurst);
    this.#burstReads = burstReadsMax;
  }

  /** Makes all later reads fall back. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Whether the applied state gives the same result as any entry that may be committed. */
  #isCurrent(valuesOnly: RangeRequest | TxnRequest | undefined): boolean {
    const { rawNode, state } = this.#options;
    if (rawNode.hasPendingSnapshot) return false;
    // A sole voter commits without a round trip, so its write could resolve just before a read of the old value.
    const waitsForFollowers = rawNode.role === Role.leader && !rawNode.isOwnQuorum;
    const lastIndex = waitsForFollowers ? rawNode.committedIndex : rawNode.lastIndex;
    if (state.appliedIndex >= lastIndex) return true;
    const keys = valuesOnly && keysOf(valuesOnly);
    return keys !== undefined && !this.#pending.affect(keys, lastIndex);
  }

  #run(done: ReadDone, nowMs: number): void {
    if (this.#burstReads++ === 0) {
      this.#burstStartMs = nowMs;
      this.#options.clock.soon(this.#endBurst);
    }
    if (this.#burstReads <= burstReadsMax && nowMs - this.#burstStartMs < burstMs) done(undefined);
    else this.#defer(done);
  }

  #defer(done: ReadDone): void {
    // A turn that is already scheduled could otherwise apply a write that was started after the read.
    if (this.#deferred.length === 0) this.#options.node.call(this.#runDeferred);
    this.#deferred.push(done);
  }

  readonly #endBurst = (): void => {
    this.#burstReads = 0;
    this.#runDeferred();
  };

  readonly #runDeferred = (): void => {
    if (this.#deferred.length === 0) return;
    const deferred = this.#deferred;
    this.#deferred = [];
    for (const done of deferred) done(undefined);
  };
}

/** Returns the keys of a request that only reads single keys at the current revision. */
function keysOf(request: RangeRequest | TxnRequest): Key[] | undefined {
  if (!('compare' in request)) return isCurrentKey(request) ? [request.key.toString('latin1')] : undefined;
  const ranges = request.success.map(({ requestRange }) => requestRange);
  if (request.compare.length > 0 || !ranges.every((range) => range !== undefined && isCurrentKey(range)))
    return undefined;
  return ranges.map((range) => range!.key.toString('latin1'));
}

function isCurrentKey({ rangeEnd, revision }: RangeRequest): boolean {
  return rangeEnd.length === 0 && revision <= 0;
}
