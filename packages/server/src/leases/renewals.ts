/**
 * Renews leases on the leader in batches. All renewals that arrive in one turn share one quorum
 * confirmation, and are processed in slices so that thousands of them do not block the event loop.
 * A renewal that would have to wait is handed back to the slow path. That happens when its lease
 * has expired or has a checkpoint, or when leadership is lost.
 */
import type { Clock, LeaseId } from '@quorate/base';
import type { Lessor } from '@quorate/lease';
import type { KvError } from '@quorate/proto';
import type { ReadIndex } from '../consensus/read-index.ts';

/** A pending renewal. Exactly one of its methods is called, once, on a later turn. */
export interface RenewalRequest {
  readonly id: LeaseId;
  /** Called with the new TTL in seconds, or 0 if the lease does not exist. */
  renewed(ttl: number): void;
  failed(error: KvError): void;
  /** Called if the renewal would have to wait and must be retried on the slow path. */
  undecided(): void;
}

export interface RenewalsOptions {
  readonly clock: Clock;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  /** Returns the lessor if this member is the primary, which tracks lease expiry. */
  readonly primary: () => Lessor | undefined;
  readonly electionMs: number;
  /** Whether renewals skip waiting for unapplied entries (`fastLeaseKeepAlive`). */
  readonly isEager: boolean;
}

/** Number of renewals processed per turn, which takes about 0.5 ms. */
const renewalsPerTurn = 200;

/** Renewals covered by one confirmation. Those from index `at` on are still pending. */
interface Batch {
  readonly renewals: readonly RenewalRequest[];
  readonly confirmedMs: number;
  /** Whether this member had unapplied entries, which might grant a lease that is unknown here. */
  readonly isLagging: boolean;
  at: number;
}

export class Renewals {
  readonly #options: RenewalsOptions;
  /**
   * Renewals for which no confirmation has been requested yet. Bounded by the per-stream limit on
   * renewals in flight.
   */
  #arriving: RenewalRequest[] = [];
  /** Batches that are waiting for their quorum confirmation. */
  readonly #confirming = new Set<readonly RenewalRequest[]>();
  #confirmed: Batch[] = [];
  readonly #processSoon = (): void => this.#process();
  readonly #confirmSoon = (): void => this.#confirm();

  constructor(options: RenewalsOptions) {
    this.#options = options;
  }

  add(request: RenewalRequest): void {
    if (this.#arriving.push(request) === 1) this.#options.clock.soon(this.#confirmSoon);
  }

  /**
   * Hands all pending renewals to the slow path, which forwards them to the next leader. No quorum
   * will confirm them here.
   */
  leadershipLost(): void {
    const confirmed = this.#confirmed.map(({ renewals, at }) => renewals.slice(at));
    const batches = [...confirmed, ...this.#confirming, this.#arriving];
    this.#confirming.clear();
    this.#confirmed = [];
    this.#arriving = [];
    for (const batch of batches) for (const request of batch) request.undecided();
  }

  /** Closes the batch first, because a confirmation does not cover renewals that arrive later. */
  #confirm(): void {
    const batch = this.#arriving;
    this.#arriving = [];
    if (batch.length === 0) return;
    this.#confirming.add(batch);
    const { reads, isEager } = this.#options;
    reads.confirm((error, isLagging = false) => {
      if (!this.#confirming.delete(batch)) return;
      if (error === undefined) this.#take(batch, isLagging);
      else for (const request of batch) request.failed(error);
    }, isEager);
  }

  #take(renewals: readonly RenewalRequest[], isLagging: boolean): void {
    const { clock } = this.#options;
    this.#confirmed.push({ renewals, confirmedMs: clock.nowMs(), isLagging, at: 0 });
    if (this.#confirmed.length === 1) clock.soon(this.#processSoon);
  }

  #process(): void {
    const { clock, electionMs, primary } = this.#options;
    const lessor = primary();
    const startedMs = clock.nowMs();
    let left = renewalsPerTurn;
    while (left > 0 && this.#confirmed[0] !== undefined) {
      const batch = this.#confirmed[0];
      const from = batch.at;
      batch.at = Math.min(from + left, batch.renewals.length);
      left -= batch.at - from;
      if (batch.at === batch.renewals.length) this.#confirmed.shift();
      // A process that stalled may have been deposed since, so an old confirmation is not valid.
      const isFresh = startedMs - batch.confirmedMs <= electionMs / 2;
      for (let at = from; at < batch.at; at++) {
        if (isFresh) renewOne(batch.renewals[at]!, lessor, batch.isLagging);
        else this.add(batch.renewals[at]!);
      }
    }
    if (this.#confirmed.length > 0) clock.soon(this.#processSoon);
  }
}

function renewOne(request: RenewalRequest, lessor: Lessor | undefined, isLagging: boolean): void {
  const renewal = lessor?.renew(request.id);
  if (renewal?.is === 'renewed') request.renewed(renewal.ttl);
  else if (renewal?.is === 'unknown' && !isLagging) request.renewed(0);
  else request.undecided();
}
