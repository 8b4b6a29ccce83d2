/**
 * Measures the round-trip time and clock offset of each peer. Every member probes every peer, so
 * that a slow link is visible before either end becomes the leader. A ping is cheap for the
 * receiver, but waits for its event loop like a Raft message.
 */
import type { Clock, Histogram, Timer } from '@quorate/base';

/** A peer that can be pinged. */
export interface ProbedPeer {
  /** When the peer connected, or undefined if it is disconnected. */
  readonly connectedSinceMs: number | undefined;
  readonly roundTrip: Histogram;
  /** Receives the measured offset of the peer's clock, or undefined if it is unknown. */
  clockAheadMs: number | undefined;
  /** Resolves with the peer's wall clock time. Rejects after `timeoutMs`. */
  ping(timeoutMs: number): Promise<number>;
}

/** Ping interval and timeout. etcd probes at the same interval. */
export const roundTripEveryMs = 5_000;

export class RoundTrips {
  readonly #clock: Clock;
  readonly #peers: () => Iterable<ProbedPeer>;
  #timer: Timer | undefined;

  /** `peers` returns the current peers. */
  constructor(clock: Clock, peers: () => Iterable<ProbedPeer>) {
    this.#clock = clock;
    this.#peers = peers;
  }

  start(): void {
    this.#timer = this.#clock.after(roundTripEveryMs, () => {
      this.start();
      for (const peer of this.#peers()) if (peer.connectedSinceMs !== undefined) this.#measure(peer);
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #measure(peer: ProbedPeer): void {
    const startedMs = this.#clock.nowMs();
    peer.ping(roundTripEveryMs).then(
      (theirMs) => {
        const tookMs = this.#clock.nowMs() - startedMs;
        peer.roundTrip.observe(tookMs / 1_000);
        peer.clockAheadMs = clockDifference(theirMs, this.#clock.wallMs(), tookMs);
      },
      // Reachability is reported by the peer's Raft stream instead.
      () => {
        peer.clockAheadMs = undefined;
      },
    );
  }
}

/**
 * Returns the smallest clock offset consistent with the measurement, given that the peer read its
 * clock at some point in the `tookMs` before `ourMs`.
 */
function clockDifference(theirMs: number, ourMs: number, tookMs: number): number {
  const atMost = theirMs - (ourMs - tookMs);
  const atLeast = theirMs - ourMs;
  return atLeast > 0 ? atLeast : Math.min(atMost, 0);
}
