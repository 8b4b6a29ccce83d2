/**
 * Decides whether a small WAL write runs on the main thread, which is faster on a fast disk, or in
 * libuv's thread pool, where a stall blocks nothing else. See docs/internals/slow-disks.md for the
 * invariants.
 */

/**
 * Largest write on the main thread, about a dozen small entries. A larger batch implies concurrent
 * callers, which the main thread should keep serving.
 */
const syncBytesMax = 4_096;
/**
 * A disk is fast while small writes average less than this. Network volumes take longer, and the
 * main thread would then save under 10% anyway.
 */
const fastMs = 0.5;
/** The average of an unknown disk. A few fast writes bring it below {@link fastMs}. */
const initialAverageMs = 0.55;
/** Weight of each new sample in the moving average. */
const averageShare = 1 / 16;
/**
 * After a stall long enough to delay heartbeats, on any thread, writes use the pool for
 * `restPerStall` times its duration. Shared storage tends to stall repeatedly, and each stall on
 * the main thread could trigger an election.
 */
const longStallMs = 100;
const restPerStall = 100;
/** Larger writes in the pool can be slow even on a healthy disk, so they do not count as stalls. */
const stallBytesMax = 64 * 1024;

/** The policy for one disk, shared by all of its files. */
export class SyncWritePolicy {
  readonly #nowMs: () => number;
  #averageMs = initialAverageMs;
  #restUntilMs = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Returns whether a write may run on the main thread. */
  allows(sizeBytes: number): boolean {
    return sizeBytes <= syncBytesMax && this.#averageMs < fastMs && this.#nowMs() >= this.#restUntilMs;
  }

  /** Starts timing a write on any thread; pass the result to {@link wrote}. */
  begins(): number {
    return this.#nowMs();
  }

  /** Records that a write is durable. */
  wrote(sizeBytes: number, startedMs: number, isMainThread: boolean): void {
    if (sizeBytes > stallBytesMax) return;
    const endedMs = this.#nowMs();
    const tookMs = endedMs - startedMs;
    // A write in the pool also waits for a thread and for the event loop, so only a fast one says anything about the disk.
    const isSample = isMainThread || (sizeBytes <= syncBytesMax && tookMs < fastMs);
    if (isSample) this.#averageMs += (tookMs - this.#averageMs) * averageShare;
    if (tookMs > longStallMs) this.#restUntilMs = Math.max(this.#restUntilMs, endedMs + tookMs * restPerStall);
  }
}
