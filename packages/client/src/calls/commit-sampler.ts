/**
 * Chooses the commits of a client that look for claims. Looking in all of them would cost fast
 * transactions over 10% of their rate. See docs/internals/atomically.md.
 */

/** The share of fast commits that look for claims, and the time after which the next one always does. */
const sampledShare = 1 / 8;
const sampleMs = 1;
/** After a sign of contention, every commit of the client looks for claims for this long. */
const contendedMs = 5_000;
const goldenRatio = (1 + Math.sqrt(5)) / 2;

export class CommitSampler {
  #phase = 0;
  #sampledMs = Number.NEGATIVE_INFINITY;
  #contendedUntilMs = Number.NEGATIVE_INFINITY;

  takes(nowMs: number): boolean {
    // Unlike every eighth commit, this sequence also reaches each of several loops that run in lockstep.
    this.#phase = (this.#phase + goldenRatio) % 1;
    if (nowMs >= this.#contendedUntilMs && nowMs - this.#sampledMs < sampleMs) return this.#phase < sampledShare;
    this.#sampledMs = nowMs;
    return true;
  }

  recordContention(nowMs: number): void {
    this.#contendedUntilMs = nowMs + contendedMs;
  }
}
