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

const intervalMs = 30_000;

export class ProgressRequests {
  readonly #call: BidiCall<WatchRequest, WatchResponse>;
  readonly #clock: Clock;
  /** True until the stream's first response, which reveals whether the server ignored the probe. */
  #isProbing = true;
  /** True if a request waits for the end of the probe, whose response would look the same. */
  #isDeferred = false;
  /** True if the stream's latest request was for progress, and was sent by the code that is still running. */
  #isJustSent = false;
  #requestCount = 0;
  #responseCount = 0;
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

  /** Requests progress. Consecutive synchronous calls share one request. */
  request(): void {
    if (this.#isProbing) this.#isDeferred = true;
    if (this.#isProbing || this.#isJustSent) return;
    this.#isJustSent = true;
    microtask(() => {
      this.#isJustSent = false;
    });
    this.#requestCount++;
    this.#call.send({ progressRequest: {} });
  }

  /** Records a create request, and returns its {@link WatchOrigin.requestCount}. */
  createSent(): number {
    this.#isJustSent = false;
    return this.#requestCount;
  }

  createReceived(): void {
    if (!this.#isProbing) return;
    this.#schedule();
    this.#endProbe();
  }

  progressReceived(): void {
    if (this.#isProbing) this.#endProbe();
    else this.#responseCount++;
  }

  /**
   * Returns true if the server produced the latest progress response, for `revision`, after it had
   * created the watch. In etcd, a create response can overtake an earlier progress response.
   */
  covers(origin: WatchOrigin, revision: number): boolean {
    return revision > origin.revision || this.#responseCount > origin.requestCount;
  }

  close(): void {
    this.#timer?.cancel();
  }

  #endProbe(): void {
    this.#isProbing = false;
    if (this.#isDeferred) this.request();
  }

  #schedule(): void {
    this.#timer = this.#clock.after(intervalMs, () => {
      this.#schedule();
      this.request();
    });
  }
}
