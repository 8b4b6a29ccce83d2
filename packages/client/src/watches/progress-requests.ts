/**
 * Sends the progress requests of one watch stream, and decides which watches a response covers.
 * Periodic requests keep the resume revisions of quiet watches ahead of compaction.
 * docs/internals/watches.md states the invariants.
 */
import { type Clock, microtask, type Timer } from '@quorate/base';
import type { WatchRequest, WatchResponse } from '@quorate/proto';
import type { BidiCall } from '../calls/caller.ts';

/** The point in a stream at which a watch was created. */
export interface WatchOrigin {
  /** Number of progress requests that preceded the create request. */
  readonly requestCount: number;
  /** Revision of the create response. */
  readonly revision: number;
}

/**
 * What a progress response says about a watch: that it is caught up, nothing because the response
 * may predate the watch, or nothing because the server's responses overtake events.
 */
export type Coverage = 'covered' | 'stale' | 'unordered';

/** The first periodic request is early, because a proxy may end idle streams before the interval. */
const firstDelayMs = 1_000;
const intervalMs = 30_000;
/** How long a response may take before the server counts as ignoring requests. */
const responseTimeoutMs = 1_000;

export class ProgressRequests {
  readonly #call: BidiCall<WatchRequest, WatchResponse>;
  readonly #clock: Clock;
  /** The stream's first response reveals whether the server's progress responses follow its events. */
  #state: 'probing' | 'ordered' | 'unordered' = 'probing';
  /** True if a request waits for the end of the probe, whose response would look the same. */
  #isDeferred = false;
  /** True if the stream's latest request was for progress, and was sent by the code that is still running. */
  #isJustSent = false;
  #requestCount = 0;
  /** Lower bound on the ordinal of the request that caused the latest response. */
  #respondedCount = 0;
  /** Revision of the latest response. */
  #reportedRevision = 0;
  /** Time of the first request since the latest response. */
  #waitingSinceMs = Number.POSITIVE_INFINITY;
  #timer: Timer | undefined;

  /**
   * Probes the server with a request on a stream that has no watches yet. Only the etcd versions
   * whose progress responses overtake events respond to it, and they get no periodic requests.
   */
  constructor(call: BidiCall<WatchRequest, WatchResponse>, clock: Clock) {
    this.#call = call;
    this.#clock = clock;
    call.send({ progressRequest: {} });
  }

  /**
   * Returns true if requests cannot advance a watch beyond `revision`: on old etcd once the member
   * has reported a later one, and while the server ignores them, as etcd's gRPC proxy always does.
   */
  cannotAdvance(revision: number): boolean {
    if (this.#state === 'unordered') return this.#reportedRevision > revision;
    return this.#clock.nowMs() - this.#waitingSinceMs >= responseTimeoutMs;
  }

  /** Requests progress. Consecutive synchronous calls share one request. */
  request(): void {
    if (this.#state === 'probing') this.#isDeferred = true;
    if (this.#state === 'probing' || this.#isJustSent) return;
    this.#isJustSent = true;
    microtask(() => {
      this.#isJustSent = false;
    });
    this.#requestCount++;
    this.#waitingSinceMs = Math.min(this.#waitingSinceMs, this.#clock.nowMs());
    this.#call.send({ progressRequest: {} });
  }

  /** Records a create request, and returns its {@link WatchOrigin.requestCount}. */
  createSent(): number {
    this.#isJustSent = false;
    return this.#requestCount;
  }

  createReceived(): void {
    if (this.#state !== 'probing') return;
    this.#schedule(firstDelayMs);
    this.#endProbe('ordered');
  }

  progressReceived(revision: number): void {
    this.#reportedRevision = revision;
    this.#waitingSinceMs = Number.POSITIVE_INFINITY;
    if (this.#state === 'probing') this.#endProbe('unordered');
    else this.#respondedCount++;
  }

  /**
   * Classifies the latest progress response, for `revision`. It covers a watch only if the server
   * produced it after creating the watch. In etcd, a create response can overtake an earlier one.
   */
  coverage(origin: WatchOrigin, revision: number): Coverage {
    if (this.#state === 'unordered') return 'unordered';
    // Servers ignore some requests, so the count of responses alone would lag more and more.
    if (revision > origin.revision) this.#respondedCount = Math.max(this.#respondedCount, origin.requestCount + 1);
    return this.#respondedCount > origin.requestCount ? 'covered' : 'stale';
  }

  close(): void {
    this.#timer?.cancel();
  }

  #endProbe(state: 'ordered' | 'unordered'): void {
    this.#state = state;
    if (this.#isDeferred) this.request();
  }

  #schedule(delayMs: number): void {
    this.#timer = this.#clock.after(delayMs, () => {
      this.#schedule(intervalMs);
      this.request();
    });
  }
}
