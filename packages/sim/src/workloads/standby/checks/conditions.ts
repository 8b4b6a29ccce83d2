/** Tracks for how long named conditions have held without interruption. */

export type Fail = (violation: string) => void;

export class Conditions {
  #sinceMs = new Map<string, number>();
  #previous = new Map<string, number>();
  #nowMs = 0;

  /** Starts a round of observations. Conditions that it does not mention are over. */
  begin(nowMs: number): void {
    this.#previous = this.#sinceMs;
    this.#sinceMs = new Map();
    this.#nowMs = nowMs;
  }

  /** Records that a condition holds, and returns for how long it has. */
  holds(condition: string): number {
    const sinceMs = this.#previous.get(condition) ?? this.#nowMs;
    this.#sinceMs.set(condition, sinceMs);
    return this.#nowMs - sinceMs;
  }

  /** Returns since when a condition has held as of the last round; infinity if it does not. */
  sinceMs(condition: string): number {
    return this.#sinceMs.get(condition) ?? Number.POSITIVE_INFINITY;
  }
}
