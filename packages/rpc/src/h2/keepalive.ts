/**
 * gRPC keepalive and ping enforcement. Each side sends a PING after an interval without reads, and
 * closes the connection if nothing is read within the timeout.
 *
 * Client pings are limited as in grpc-go. A ping within `minTimeMs` of the previous one, or within
 * two hours if there are no calls, is a strike. Sending frames for a call resets the strikes,
 * because clients use pings to estimate bandwidth. The third strike closes the connection with
 * "too_many_pings" (gRFC A8). A `minTimeMs` of 0 allows any rate, with or without calls.
 */
import type { Timer } from '@quorate/base';
import type { ServeOptions } from '../server-options.ts';
import { ErrorCode } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';

/** Minimum interval between pings on a connection without calls. */
const idlePingMinTimeMs = 2 * 60 * 60 * 1000;
/** Maximum number of strikes tolerated. */
const strikesMax = 2;

/** The clock and the keepalive options. */
export type KeepaliveSettings = Pick<ServeOptions, 'clock' | 'keepalive'>;

export interface KeepaliveHost {
  sendPing(): void;
  /** Called when a keepalive ping times out. */
  keepaliveFailed(): void;
  /** Returns true to suspend keepalive until {@link Keepalive.wake}. */
  isAsleep?(): boolean;
}

export class Keepalive {
  private readonly options: KeepaliveSettings;
  private readonly host: KeepaliveHost;
  private timer: Timer | undefined = undefined;
  private lastReadMs: number;
  private strikes = 0;
  private lastPingMs = Number.NEGATIVE_INFINITY;
  private sentAtPing = 0;

  constructor(options: KeepaliveSettings, host: KeepaliveHost) {
    this.options = options;
    this.host = host;
    this.lastReadMs = options.clock.nowMs();
    if (options.keepalive.intervalMs > 0) this.sleepUntil(this.lastReadMs + options.keepalive.intervalMs);
  }

  /** Resumes keepalive. Sends a ping immediately if the interval has already elapsed. */
  wake(): void {
    const { intervalMs } = this.options.keepalive;
    if (this.timer === undefined && intervalMs > 0) this.sleepUntil(this.lastReadMs + intervalMs);
  }

  /** Records that data was received. */
  onRead(nowMs: number): void {
    this.lastReadMs = nowMs;
  }

  /**
   * Records a client ping. `calls` is the number of active calls, and `callFramesSent` the total
   * frames sent for calls. Throws ConnectionError after too many pings.
   */
  onPing(calls: number, callFramesSent: number): void {
    const now = this.options.clock.nowMs();
    const gapMs = now - this.lastPingMs;
    this.lastPingMs = now;
    if (callFramesSent !== this.sentAtPing) {
      this.sentAtPing = callFramesSent;
      this.strikes = 0;
      return;
    }
    const { minTimeMs } = this.options.keepalive;
    if (minTimeMs === 0 || gapMs >= (calls > 0 ? minTimeMs : idlePingMinTimeMs)) return;
    this.strikes++;
    if (this.strikes > strikesMax) throw new ConnectionError(ErrorCode.enhanceYourCalm, 'too_many_pings');
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private sleepUntil(atMs: number): void {
    const { clock, keepalive } = this.options;
    this.timer = clock.after(Math.max(0, atMs - clock.nowMs()), () => {
      const idleUntilMs = this.lastReadMs + keepalive.intervalMs;
      this.timer = undefined;
      if (this.host.isAsleep?.() === true) return;
      if (clock.nowMs() < idleUntilMs) this.sleepUntil(idleUntilMs);
      else this.pingAndWait();
    });
  }

  private pingAndWait(): void {
    const { clock, keepalive } = this.options;
    const pingedAtMs = clock.nowMs();
    this.host.sendPing();
    this.timer = clock.after(keepalive.timeoutMs, () => {
      if (this.lastReadMs < pingedAtMs) this.host.keepaliveFailed();
      else this.sleepUntil(this.lastReadMs + keepalive.intervalMs);
    });
  }
}
