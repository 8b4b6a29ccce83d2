/** Tracks recent write latencies to detect a slow disk. */

/** Counts and durations of recent writes. */
export interface WriteStats {
  writes: number;
  slow: number;
  longestMs: number;
  /** Total duration of all writes. */
  tookMs: number;
}

/** Threshold for a slow write: 10% of the default election timeout. */
const slowWriteMs = 100;
const minuteMs = 60_000;
const none: WriteStats = { writes: 0, slow: 0, longestMs: 0, tookMs: 0 };

export class WriteLatencyTracker {
  #before: WriteStats = none;
  #now: WriteStats = { ...none };
  #sinceMs = 0;

  wrote(nowMs: number, tookMs: number): void {
    this.#rotateAt(nowMs);
    const now = this.#now;
    now.writes++;
    now.tookMs += tookMs;
    if (tookMs > slowWriteMs) now.slow++;
    if (tookMs > now.longestMs) now.longestMs = tookMs;
  }

  /** Returns the statistics of the current and the previous one-minute window. */
  recent(nowMs: number): WriteStats {
    this.#rotateAt(nowMs);
    const [before, now] = [this.#before, this.#now];
    return {
      writes: before.writes + now.writes,
      slow: before.slow + now.slow,
      longestMs: Math.max(before.longestMs, now.longestMs),
      tookMs: before.tookMs + now.tookMs,
    };
  }

  #rotateAt(nowMs: number): void {
    const passedMs = nowMs - this.#sinceMs;
    if (passedMs < minuteMs) return;
    this.#before = passedMs < 2 * minuteMs ? this.#now : none;
    this.#now = { ...none };
    this.#sinceMs = nowMs;
  }
}
