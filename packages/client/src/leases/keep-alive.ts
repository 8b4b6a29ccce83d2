/**
 * Keeps one lease alive by renewing it every third of its TTL, and decides when it is lost, which
 * ends the sessions, locks and elections that depend on it. Callers that keep the same lease alive
 * share its renewals.
 */
import { AsyncResource } from 'node:async_hooks';
import { type Clock, debugAssert, type Timer } from '@quorate/base';
import type { LeaseKeepAliveResponse } from '@quorate/proto';
import { ClosedError, LeaseLostError } from '../common/errors.ts';
import { callListener } from '../common/listener.ts';
import { Mailbox } from '../common/mailbox.ts';

/** Options of {@link Lease.keepAlive}. */
export interface KeepAliveOptions {
  /**
   * Time until which the lease is known to be alive, in milliseconds on the client's monotonic
   * clock: the time at which its grant was sent plus its TTL. Without it, the lease is not
   * considered alive until the first renewal is acknowledged.
   */
  readonly validUntilMs?: number;
  /** Stops the renewals when aborted. A reader of the responses gets the signal's reason. */
  readonly signal?: AbortSignal;
  /**
   * Called with the error when a renewal is rejected, for example after a password change, and with
   * undefined on recovery. Renewals are retried until the lease expires.
   */
  readonly onProblem?: (problem: unknown) => void;
}

/**
 * A lease that is being renewed. Iterating over it yields the renewal responses, of which the
 * newest 16 are buffered. Iteration ends when it is stopped or the client is closed, and throws
 * LeaseLostError when the lease is lost.
 */
export interface KeepAlive extends AsyncIterable<LeaseKeepAliveResponse> {
  readonly id: bigint;
  /**
   * True if the lease is certainly alive now. This also checks the wall clock, because the
   * monotonic clock stops while the host is suspended. If the wall clock jumps forward, this is
   * false until the next renewal.
   */
  readonly isAlive: boolean;
  /**
   * Time until which the lease is known to be alive, in milliseconds on the client's monotonic
   * clock, or undefined if that is not known yet.
   */
  readonly validUntilMs: number | undefined;
  /**
   * Aborted as soon as the lease is lost or can no longer be renewed, but not by {@link stop}. The
   * reason is a LeaseLostError, a ClosedError if the client was closed, or the error of the first
   * renewal if the lease's expiry was still unknown.
   */
  readonly lost: AbortSignal;
  /** Stops renewing the lease, which then expires after its TTL. */
  stop(): void;
}

/** Maximum responses buffered for a slow reader. */
const responsesMax = 16;
/**
 * Maximum wait for a renewal response, regardless of the TTL. It is longer than a member waits for
 * a leader.
 */
const responseTimeoutMs = 10_000;

/** A renewal's interface to the shared keep-alive stream. */
export interface RenewalHost {
  /**
   * Sends a renewal. Returns false if there is no stream; the next stream then renews the lease.
   */
  send(): boolean;
  stalled(): void;
  over(): void;
}

/** The renewal schedule and expiry of one lease. */
export class LeaseRenewal {
  readonly id: bigint;
  readonly clock: Clock;
  readonly holders: Set<Holder> = new Set();
  readonly #host: RenewalHost;
  validUntilMs: number | undefined;
  /** `validUntilMs` in wall-clock time. */
  #validUntilWallMs = 0;
  /** Renewal interval: a third of the TTL, or an estimate until the TTL is known. */
  intervalMs: number = responseTimeoutMs;
  /** Error of the last renewal, or undefined if it succeeded. */
  #rejection: unknown;
  /** Send time of the renewal in flight, or undefined if there is none. */
  #sentMs: number | undefined;
  #next: Timer | undefined;
  #end: Timer | undefined;

  constructor(id: bigint, clock: Clock, host: RenewalHost) {
    this.id = id;
    this.clock = clock;
    this.#host = host;
  }

  /** True if the lease is alive by both the monotonic and the wall clock. */
  get isAlive(): boolean {
    const { clock, validUntilMs } = this;
    return validUntilMs !== undefined && clock.nowMs() < validUntilMs && clock.wallMs() < this.#validUntilWallMs;
  }

  /** True if a renewal is scheduled or in flight. */
  get isWaiting(): boolean {
    return this.#next !== undefined;
  }

  /** Sends a renewal, unless one is in flight or there is no stream. */
  renew(): void {
    if (this.#sentMs !== undefined || !this.#host.send()) return;
    this.#sentMs = this.clock.nowMs();
    debugAssert(this.holders.size > 0, 'lease is renewed without a holder');
    this.#after(Math.min(this.intervalMs, responseTimeoutMs), () => this.#host.stalled());
  }

  acknowledged(response: LeaseKeepAliveResponse): void {
    const sentMs = this.#sentMs;
    if (sentMs === undefined) return;
    this.#sentMs = undefined;
    this.#problem(undefined);
    if (response.ttl <= 0) {
      this.fail(new LeaseLostError(this.id, 'gone'));
      return;
    }
    const ttlMs = response.ttl * 1_000;
    this.intervalMs = ttlMs / 3;
    this.#extendTo(sentMs + ttlMs);
    // The response may have arrived after the lease expired.
    if (this.holders.size === 0) return;
    for (const holder of this.holders) holder.acknowledged(response);
    this.#after(Math.max(sentMs + this.intervalMs - this.clock.nowMs(), 0), () => this.renew());
  }

  /** Records the expiry time known from the grant. */
  granted(untilMs: number): void {
    const leftMs = untilMs - this.clock.nowMs();
    if (this.validUntilMs === undefined) this.intervalMs = Math.min(this.intervalMs, Math.max(leftMs, 0) / 3);
    this.#extendTo(untilMs);
  }

  disconnected(): void {
    this.#sentMs = undefined;
    this.#next?.cancel();
    this.#next = undefined;
  }

  /** Handles a rejected renewal, which is retried only if the lease's expiry time is known. */
  rejected(rejection: unknown): void {
    if (rejection instanceof ClosedError || this.validUntilMs === undefined) this.fail(rejection);
    else this.#problem(rejection);
  }

  fail(error: unknown): void {
    for (const holder of [...this.holders]) holder.fail(error);
    this.#over();
  }

  leave(holder: Holder): void {
    this.holders.delete(holder);
    if (this.holders.size === 0) this.#over();
  }

  #extendTo(untilMs: number): void {
    this.validUntilMs = Math.max(untilMs, this.validUntilMs ?? untilMs);
    this.#validUntilWallMs = this.clock.wallMs() + this.validUntilMs - this.clock.nowMs();
    this.#end?.cancel();
    this.#end = undefined;
    const leftMs = this.validUntilMs - this.clock.nowMs();
    const expired = (): void => this.fail(new LeaseLostError(this.id, 'expired', { cause: this.#rejection }));
    if (leftMs > 0) this.#end = this.clock.after(leftMs, expired);
    else expired();
  }

  #problem(rejection: unknown): void {
    if (rejection === this.#rejection) return;
    this.#rejection = rejection;
    for (const holder of this.holders) holder.report(rejection);
  }

  #over(): void {
    this.holders.clear();
    this.disconnected();
    this.#end?.cancel();
    this.#host.over();
  }

  #after(delayMs: number, fn: () => void): void {
    this.#next?.cancel();
    this.#next = this.clock.after(delayMs, () => {
      this.#next = undefined;
      fn();
    });
  }
}

/** One caller's handle to a lease that is being renewed. */
export class Holder implements KeepAlive {
  /** The caller's async context. The shared stream runs in that of its first user. */
  readonly #context = new AsyncResource('QuorateKeepAlive');
  readonly #onProblem: KeepAliveOptions['onProblem'];
  readonly #renewal: LeaseRenewal;
  readonly #signal: AbortSignal | undefined;
  readonly #lost = new AbortController();
  readonly #responses: Mailbox<LeaseKeepAliveResponse>;
  readonly #abort = (): void => {
    this.#responses.abort(this.#signal?.reason);
    this.stop();
  };
  #isOver = false;

  constructor(renewal: LeaseRenewal, { signal, validUntilMs, onProblem }: KeepAliveOptions) {
    this.#onProblem = onProblem;
    this.#renewal = renewal;
    this.#signal = signal;
    this.#responses = new Mailbox({ onLeave: () => this.stop() });
    renewal.holders.add(this);
    signal?.addEventListener('abort', this.#abort, { once: true });
    if (validUntilMs !== undefined) renewal.granted(validUntilMs);
  }

  get id(): bigint {
    return this.#renewal.id;
  }

  get isAlive(): boolean {
    // Check the clocks directly, because a process that was paused gets here before its timers
    // fire.
    return !this.#lost.signal.aborted && this.#renewal.isAlive;
  }

  get validUntilMs(): number | undefined {
    return this.#renewal.validUntilMs;
  }

  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  acknowledged(response: LeaseKeepAliveResponse): void {
    if (this.#responses.length >= responsesMax) this.#responses.dropOldest();
    this.#responses.push(response);
  }

  fail(error: unknown): void {
    this.#finish();
    if (error instanceof ClosedError) this.#responses.end();
    else this.#responses.fail(error);
    this.#context.runInAsyncScope(() => this.#lost.abort(error));
  }

  report(problem: unknown): void {
    this.#context.runInAsyncScope(() => callListener(this.#onProblem, problem));
  }

  stop(): void {
    if (this.#isOver) return;
    this.#finish();
    this.#responses.end();
    this.#renewal.leave(this);
  }

  [Symbol.asyncIterator](): AsyncIterator<LeaseKeepAliveResponse, undefined> {
    return this.#responses;
  }

  #finish(): void {
    this.#isOver = true;
    this.#signal?.removeEventListener('abort', this.#abort);
  }
}
