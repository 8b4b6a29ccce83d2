/**
 * Keeps requests from waiting for the memory of stalled uploads. HTTP/2 lets a peer stop sending an
 * admitted request until one that waits for memory may continue, and a proxy with head-of-line blocking
 * does so, even across its connections. See docs/internals/calls.md.
 */
import type { Clock, Timer } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { type Pool, stallCheckMs } from '../budget/pool.ts';
import type { GroupedCall } from '../calls/call-group.ts';

/** A connection that has sent large requests. */
export interface Uploader {
  readonly uploadedBytes: number;
  /** Whether a request of another connection waits for memory. */
  readonly othersWait: boolean;
  all(): GroupedCall[];
  /** Sends a PING, and passes its acknowledgment to {@link UploadProbe.acknowledged}. */
  ping(): void;
  /** Logs that some of its requests were rejected. */
  reportRejected(): void;
}

export const probeIntervalMs = 10;
/** After this time without progress, the incomplete requests of a connection make way for those of others. */
export const abandonedMs = 10_000;
/** A peer may acknowledge a PING before it uses a window that it received with it, so one proves nothing. */
const idlePingsMin = 2;

interface Progress {
  readonly uploadedBytes: number;
  /** The PINGs that the peer has acknowledged at {@link uploadedBytes}. */
  idlePings: number;
  /** When those became proof of a stall. */
  stalledSinceMs: number;
}

/** Watches the uploads of all connections that share a pool, while requests wait for it. */
export class UploadProbe {
  readonly #clock: Clock;
  readonly #pool: Pool;
  readonly #uploaders = new Map<Uploader, Progress | undefined>();
  readonly #pinged = new Set<Uploader>();
  #timer: Timer | undefined;
  /** Since when stalled uploads have not fit in the parked pool. */
  #fullSinceMs = Number.POSITIVE_INFINITY;
  /** Whether a peer has begun to send a waiting request, and may be blocked by it. */
  #isBlocking = false;

  constructor(clock: Clock, pool: Pool) {
    this.#clock = clock;
    this.#pool = pool;
  }

  /** Records that a large request of `uploader` has been admitted or has begun to wait. */
  add(uploader: Uploader): void {
    if (!this.#uploaders.has(uploader)) this.#uploaders.set(uploader, undefined);
    if (this.#pool.hasWaiters) this.#timer ??= this.#clock.after(probeIntervalMs, this.#check);
  }

  delete(uploader: Uploader): void {
    this.#uploaders.delete(uploader);
    this.#pinged.delete(uploader);
    if (this.#uploaders.size === 0) this.#stop();
  }

  acknowledged(uploader: Uploader): void {
    if (!this.#pinged.delete(uploader) || !this.#pool.hasWaiters) return;
    const progress = this.#uploaders.get(uploader);
    if (progress?.uploadedBytes !== uploader.uploadedBytes || ++progress.idlePings < idlePingsMin) return;
    const nowMs = this.#clock.nowMs();
    progress.stalledSinceMs = Math.min(progress.stalledSinceMs, nowMs);
    const uploads = uploader.all().filter(({ requestState }) => requestState === 'uploading');
    const unparked = uploads.filter((call) => !call.tryPark());
    if (unparked.length < uploads.length) this.#fullSinceMs = Number.POSITIVE_INFINITY;
    if (unparked.length === 0) return;
    this.#fullSinceMs = Math.min(this.#fullSinceMs, nowMs);
    if (this.#isBlocking && nowMs - this.#fullSinceMs >= stallCheckMs) reject(uploader, unparked);
  }

  readonly #check = (): void => {
    if (!this.#pool.hasWaiters) {
      this.#stop();
      return;
    }
    this.#timer = this.#clock.after(probeIntervalMs, this.#check);
    this.#isBlocking = false;
    for (const [uploader, progress] of this.#uploaders) {
      const calls = uploader.all().filter(({ requestState }) => requestState !== 'none');
      this.#isBlocking ||= calls.some(({ requestState }) => requestState === 'blocked');
      const { uploadedBytes } = uploader;
      if (calls.length === 0) {
        this.delete(uploader);
      } else if (progress?.uploadedBytes !== uploadedBytes || calls.every(isWaiting)) {
        this.#uploaders.set(uploader, { uploadedBytes, idlePings: 0, stalledSinceMs: Number.POSITIVE_INFINITY });
      } else if (uploader.othersWait && this.#clock.nowMs() - progress.stalledSinceMs >= abandonedMs) {
        reject(uploader, calls);
      } else if (!this.#pinged.has(uploader) && calls.some(({ requestState }) => requestState === 'uploading')) {
        this.#pinged.add(uploader);
        uploader.ping();
      }
    }
  };

  #stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#fullSinceMs = Number.POSITIVE_INFINITY;
  }
}

function isWaiting({ requestState }: GroupedCall): boolean {
  return requestState === 'announced' || requestState === 'blocked';
}

function reject(uploader: Uploader, calls: readonly GroupedCall[]): void {
  const error = new KvError('tooManyRequests');
  for (const call of calls) call.abort(error);
  uploader.reportRejected();
}
