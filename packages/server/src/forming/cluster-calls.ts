/**
 * Tracks calls from a running cluster to a member without data. Such a cluster has this address in
 * its member list even when `--join` names none of its surviving members, so bootstrapping here
 * would start a second cluster.
 *
 * A caller only blocks the bootstrap. It is never joined on that basis, because an address may have
 * been reassigned from an unrelated cluster.
 */
import type { Clock } from '@quorate/base';

/** Members redial an unreachable peer at least once per second. */
const listenMs = 1_500;
/** Covers a caller whose connection attempt times out (5 s) before it redials. */
const rememberMs = 10_000;
/** The description comes from the network and goes into the log. */
const callerLengthMax = 200;

export class ClusterCalls {
  readonly #clock: Clock;
  readonly #startedMs: number;
  #last: { readonly caller: string; readonly atMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedMs = clock.nowMs();
  }

  /** Whether a running cluster would have called by now. */
  get hasListenedLongEnough(): boolean {
    return this.#clock.nowMs() - this.#startedMs >= listenMs;
  }

  /** The address of a member that called recently. */
  get recentCaller(): string | undefined {
    const last = this.#last;
    return last !== undefined && this.#clock.nowMs() - last.atMs < rememberMs ? last.caller : undefined;
  }

  /** Of several callers, keeps naming one while it calls, so that the logged reason is stable. */
  record(address: string): void {
    const caller = address.slice(0, callerLengthMax);
    const nowMs = this.#clock.nowMs();
    const last = this.#last;
    if (last === undefined || last.caller === caller || nowMs - last.atMs >= listenMs)
      this.#last = { caller, atMs: nowMs };
  }
}
