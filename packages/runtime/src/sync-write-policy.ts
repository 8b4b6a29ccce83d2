/**
 * Decides whether a small WAL write runs on the main thread, which is faster on a fast disk, or in
 * libuv's thread pool.
 */

/**
 * Largest write on the main thread, about a dozen small entries. A larger batch implies concurrent
 * callers, which the main thread should keep serving.
 */
const syncBytesMax = 4_096;
/** If main-thread writes average longer than this, writes use the pool for {@link restMs}. */
const slowMs = 1;
/**
 * A single write longer than this has the same effect. Shorter delays may just be CPU scheduling.
 */
const stallMs = 10;
const restMs = 1_000;
/**
 * After a stall long enough to delay heartbeats, on any thread, writes use the pool for
 * `restPerStall` times its duration. Shared storage tends to stall repeatedly, and each stall on
 * the main thread could trigger an election.
 */
const longStallMs = 100;
const restPerStall = 100;
/** Larger writes in the pool can be slow even on a healthy disk, so they do not count as stalls. */
const stallBytesMax = 64 * 1024;
/** Weight of each new sample in the moving average. */
const averageShare = 1 / 16;

/** The policy for one disk, shared by all of its files. */
export class SyncWritePolicy {
  readonly #nowMs: () => number;
  #averageMs = 0;
  #restUntilMs = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  allows(sizeBytes: number): boolean {
    return sizeBytes <= syncBytesMax && this.#nowMs() >= this.#restUntilMs;
  }

  /** Runs and times a main-thread write that {@link allows} has approved. */
  run(write: () => number): number {
    const startedMs = this.#nowMs();
    const written = write();
    const endedMs = this.#nowMs();
    const tookMs = endedMs - startedMs;
    this.#averageMs += (tookMs - this.#averageMs) * averageShare;
    if (tookMs > stallMs || this.#averageMs > slowMs) {
      this.#restUntilMs = endedMs + restMs;
      this.#averageMs = 0;
    }
    this.#restAfterLongStall(endedMs, tookMs);
    return written;
  }

  /** Starts timing a write in the pool; pass the result to {@link wrote}. */
  begins(): number {
    return this.#nowMs();
  }

  /** Records the completion of a write in the pool. */
  wrote(sizeBytes: number, startedMs: number): void {
    if (sizeBytes > stallBytesMax) return;
    const endedMs = this.#nowMs();
    this.#restAfterLongStall(endedMs, endedMs - startedMs);
  }

  #restAfterLongStall(endedMs: number, tookMs: number): void {
    if (tookMs <= longStallMs) return;
    this.#restUntilMs = Math.max(this.#restUntilMs, endedMs + tookMs * restPerStall);
  }
}
