/**
 * Exponential backoff after program failures. The count resets after a period of healthy operation.
 * A backoff always ends on time, whatever the program does during it. Pure.
 */
import { type Backoff, backoffDelayMs } from '@quorate/base';

const restartBackoff: Backoff = { initialMs: 1_000, maxMs: 60_000 };

export class FailureBackoff {
  #failures = 0;
  #failing: string | undefined;
  #nextMs = Number.POSITIVE_INFINITY;

  /** Number of failures since the last period of healthy operation. */
  get failures(): number {
    return this.#failures;
  }

  /** The failure reason during a backoff; otherwise undefined. */
  get failing(): string | undefined {
    return this.#failing;
  }

  /** The next time at which {@link advance} changes the state. */
  get nextMs(): number {
    return this.#nextMs;
  }

  /** Records a start. The failure count resets if the program is still running at `provenMs`. */
  started(provenMs: number): void {
    if (this.#failing === undefined) this.#nextMs = this.#failures === 0 ? Number.POSITIVE_INFINITY : provenMs;
  }

  /** Records a requested stop. */
  stopped(): void {
    if (this.#failing === undefined) this.#nextMs = Number.POSITIVE_INFINITY;
  }

  failed(why: string, nowMs: number): void {
    this.#failures += 1;
    this.#failing = why;
    this.#nextMs = nowMs + backoffDelayMs(restartBackoff, this.#failures - 1);
  }

  /** Ends the backoff or resets the failure count when due. Returns true if anything changed. */
  advance(nowMs: number): boolean {
    if (nowMs < this.#nextMs) return false;
    this.#nextMs = Number.POSITIVE_INFINITY;
    if (this.#failing === undefined) this.#failures = 0;
    this.#failing = undefined;
    return true;
  }
}
