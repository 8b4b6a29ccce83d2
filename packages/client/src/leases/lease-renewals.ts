/**
 * Sends all lease renewals of a client over one stream. If the stream breaks, or a renewal gets no
 * response for a third of its TTL, all leases are renewed immediately on another endpoint. A
 * rejection, such as a failed login, is retried until the lease expires.
 *
 * A lease is considered alive for its TTL after the last acknowledged renewal was *sent*, by the
 * local clock. It may therefore be reported lost while it still exists, but never the reverse.
 */
import { debugAssert, sleep } from '@quorate/base';
import { KvError, type LeaseKeepAliveRequest, type LeaseKeepAliveResponse, leaseService } from '@quorate/proto';
import { isConnectionLost } from '../calls/bidi.ts';
import type { BidiCall, Caller } from '../calls/caller.ts';
import { deadlineError, endedByMember, kvCodeOf } from '../common/errors.ts';
import { Holder, type KeepAlive, type KeepAliveOptions, LeaseRenewal } from './keep-alive.ts';

type Call = BidiCall<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

const { leaseKeepAlive } = leaseService.methods;

/** Maximum delay after a rejection. It is long because logins are expensive for the members. */
const retryMaxMs = 5_000;
/** Delay after a member has timed out a renewal, for which the pool has no backoff. */
const timeoutRetryMs = 200;

/** The lease renewals of one client. */
export class LeaseRenewals {
  readonly #caller: Caller;
  readonly #leases = new Map<bigint, LeaseRenewal>();
  #call: Call | undefined;
  #isRunning = false;
  #attempt = new AbortController();
  /** True while waiting to retry after a rejection. */
  #isRejected = false;

  constructor(caller: Caller) {
    this.#caller = caller;
  }

  keep(id: bigint, options: KeepAliveOptions = {}): KeepAlive {
    options.signal?.throwIfAborted();
    let renewal = this.#leases.get(id);
    if (renewal === undefined) {
      renewal = new LeaseRenewal(id, this.#caller.clock, {
        send: () => this.#send(id),
        stalled: () => this.#stalled(),
        over: () => this.#over(id),
      });
      this.#leases.set(id, renewal);
    }
    const holder = new Holder(renewal, options);
    // The lease may already have expired.
    if (holder.lost.aborted) return holder;
    if (!renewal.isWaiting) renewal.renew();
    if (!this.#isRunning) void this.#run();
    // Retry now, because the new lease may expire sooner than the others.
    else if (this.#isRejected) this.#attempt.abort();
    return holder;
  }

  async #run(): Promise<void> {
    debugAssert(!this.#isRunning, 'client has two streams for renewals');
    this.#isRunning = true;
    while (this.#leases.size > 0) {
      this.#attempt = new AbortController();
      const failure = await this.#serve();
      this.#call = undefined;
      for (const lease of this.#leases.values()) lease.disconnected();
      if (failure !== undefined && !isResumable(failure)) await this.#rejected(failure);
      else if (kvCodeOf(failure) === 'timeout') await sleep(this.#caller.clock, timeoutRetryMs, this.#attempt.signal);
    }
    this.#isRunning = false;
  }

  /** Reports a rejection to all leases, and resolves when it is time to retry. */
  async #rejected(failure: unknown): Promise<void> {
    for (const lease of [...this.#leases.values()]) lease.rejected(failure);
    const delayMs = Math.min(retryMaxMs, ...[...this.#leases.values()].map(({ intervalMs }) => intervalMs / 3));
    this.#isRejected = true;
    await sleep(this.#caller.clock, delayMs, this.#attempt.signal);
    this.#isRejected = false;
  }

  /** Runs one stream. Returns the error that ended it, or undefined if no lease is left. */
  async #serve(): Promise<unknown> {
    const { signal } = this.#attempt;
    try {
      // A member without a leader cannot renew leases, but another member may have one.
      const call = await this.#caller.bidiStream(leaseKeepAlive, { signal, requireLeader: true });
      this.#call = call;
      for (const lease of this.#leases.values()) lease.renew();
      for await (const response of call.responses) this.#leases.get(response.id)?.acknowledged(response);
      // A stream that was canceled here has not been ended by its member.
      if (signal.aborted || this.#call !== call) return undefined;
      const failure = endedByMember(call.endpoint);
      call.cancel(failure);
      return failure;
    } catch (error) {
      return signal.aborted ? undefined : error;
    }
  }

  #send(id: bigint): boolean {
    this.#call?.send({ id });
    return this.#call !== undefined;
  }

  /** Cancels the stalled stream, which makes `#run` open another one. */
  #stalled(): void {
    const call = this.#call;
    if (call === undefined) return;
    this.#call = undefined;
    call.cancel(deadlineError({ endpoint: call.endpoint, sent: true }));
  }

  #over(id: bigint): void {
    this.#leases.delete(id);
    if (this.#leases.size === 0) this.#attempt.abort();
  }
}

function isResumable(failure: unknown): boolean {
  if (isConnectionLost(failure)) return true;
  return failure instanceof KvError && (isConnectionLost(failure.cause) || failure.code === 'requestCanceled');
}
