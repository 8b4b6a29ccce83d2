/**
 * Per-connection limits on headers, buffered bytes and frame rates. Each prevents a known attack
 * and is far above what gRPC libraries need. A client that exceeds one is broken or malicious and
 * receives ENHANCE_YOUR_CALM.
 */
import type { Clock } from '@quorate/base';
import { ErrorCode, windowDefault } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';

export interface H2Limits {
  /**
   * SETTINGS_MAX_HEADER_LIST_SIZE. Larger requests receive a 431 response. Go defaults to 16 MiB,
   * but the metadata here is mostly auth tokens.
   */
  readonly headerListBytesMax: number;
  /** Maximum encoded size of a header block, enough for any header list within its limit. */
  readonly headerBlockBytesMax: number;
  /** Maximum CONTINUATION frames per header block (CVE-2024-27316 and related attacks). */
  readonly continuationsMax: number;
  /**
   * SETTINGS_INITIAL_WINDOW_SIZE: how much a client can send on a stream before the handler
   * consumes it.
   */
  readonly streamWindowBytes: number;
  /**
   * A smaller window to announce instead. It is not enforced, because a client may use the default
   * window until it has received the settings.
   */
  readonly announcedWindowBytes?: number;
  /** Size of the connection window, which is replenished as data arrives on any stream. */
  readonly connectionWindowBytes: number;
  /**
   * Maximum bytes of incomplete or undelivered requests per connection. A stream that exceeds it
   * fails.
   */
  readonly heldBytesMax: number;
  /**
   * New streams are refused while more than this many response bytes are queued on more than
   * `queuedStreamsMax` streams (CVE-2019-9517). A few large responses alone do not trigger this.
   */
  readonly queuedBytesMax: number;
  readonly queuedStreamsMax: number;
  /**
   * A client opens no stream for a write or a large request while this many are still being sent. A
   * server that is short of memory counts a window of data for each request that it holds back.
   */
  readonly uploadsMax: number;
  /** While the socket buffers more than this, responses are queued on their streams. */
  readonly socketBytesMax: number;
  /**
   * While the socket buffers more than this, reading stops until the client catches up
   * (CVE-2019-9512, CVE-2019-9515).
   */
  readonly socketBytesStop: number;
}

export const h2Limits: H2Limits = {
  headerListBytesMax: 64 * 1024,
  headerBlockBytesMax: 256 * 1024,
  continuationsMax: 64,
  streamWindowBytes: 4 * 1024 * 1024,
  connectionWindowBytes: 16 * 1024 * 1024,
  heldBytesMax: 256 * 1024 * 1024,
  queuedBytesMax: 64 * 1024 * 1024,
  queuedStreamsMax: 16,
  uploadsMax: 256,
  socketBytesMax: 256 * 1024,
  socketBytesStop: 1024 * 1024,
};

/** Returns the stream window that the peer is told. */
export function initialWindowOf(limits: Pick<H2Limits, 'streamWindowBytes' | 'announcedWindowBytes'>): number {
  return limits.announcedWindowBytes ?? limits.streamWindowBytes;
}

/**
 * A request that waits for the byte budget holds one stream window, so this many windows fill it.
 */
const windowsPerBudget = 4_096;
const announcedWindowBytesMin = 8 * 1024;

/** Shrinks the stream window, so that large requests are sent only once they have been admitted. */
export function limitsWithin(limits: H2Limits, requestBytes: number): H2Limits {
  const scaled = Math.max(Math.floor(requestBytes / windowsPerBudget), announcedWindowBytesMin);
  const announcedWindowBytes = Math.min(scaled, limits.streamWindowBytes);
  return { ...limits, announcedWindowBytes, streamWindowBytes: Math.max(announcedWindowBytes, windowDefault) };
}

/** The rate limit of a {@link FloodGuard}. */
export interface FloodRule {
  readonly burst: number;
  readonly perSecond: number;
}

/**
 * Rate limit for stream resets (CVE-2023-44487). It allows for a thousand calls timing out
 * together.
 */
export const resetFlood: FloodRule = { burst: 10_000, perSecond: 1_000 };
/** Rate limit for SETTINGS frames (CVE-2019-9515). */
export const settingsFlood: FloodRule = { burst: 100, perSecond: 10 };
/**
 * Rate limit for frames that do little useful work: empty DATA, PRIORITY, unknown types,
 * WINDOW_UPDATE, and frames on closed streams (CVE-2019-9511, CVE-2019-9513, CVE-2019-9518).
 * Requests and responses earn extra credit, because they cause window updates.
 */
export const idleFlood: FloodRule = { burst: 20_000, perSecond: 2_000 };

/** Tokens earned per useful frame. */
const tokensPerUsefulFrame = 8;

/** A token bucket that is refilled by elapsed time and useful work, lazily, when it is empty. */
export class FloodGuard {
  private readonly name: string;
  private readonly rule: FloodRule;
  private readonly clock: Clock;
  private readonly useful: () => number;
  private tokens: number;
  private filledAtMs: number;
  private usefulSeen = 0;

  /**
   * The GOAWAY debug data is `too_many_<name>`. `useful` returns a monotonic count of the frames
   * that earn tokens.
   */
  constructor(name: string, rule: FloodRule, clock: Clock, useful: () => number = () => 0) {
    this.name = name;
    this.rule = rule;
    this.clock = clock;
    this.useful = useful;
    this.tokens = rule.burst;
    this.filledAtMs = clock.nowMs();
  }

  /** Counts a frame. Throws ConnectionError if it exceeds the limit. */
  count(): void {
    if (this.tokens === 0) this.refill();
    this.tokens--;
  }

  private refill(): void {
    const now = this.clock.nowMs();
    const useful = this.useful();
    const byTime = Math.floor(((now - this.filledAtMs) * this.rule.perSecond) / 1000);
    const tokens = byTime + (useful - this.usefulSeen) * tokensPerUsefulFrame;
    if (tokens < 1) throw new ConnectionError(ErrorCode.enhanceYourCalm, `too_many_${this.name}`);
    this.tokens = Math.min(this.rule.burst, tokens);
    this.filledAtMs = now;
    this.usefulSeen = useful;
  }
}
