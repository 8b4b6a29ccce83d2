/** Exponential backoff. Callers that need jitter apply it to the result. */

export interface Backoff {
  /** Delay before the first retry. */
  readonly initialMs: number;
  readonly maxMs: number;
  /** Growth of the delay per retry. Default: 2. */
  readonly factor?: number;
}

/** Returns the delay before the next retry, given how many retries came before it. */
export function backoffDelayMs({ initialMs, maxMs, factor = 2 }: Backoff, retries: number): number {
  // The power overflows after enough retries, and 0 * Infinity is NaN.
  return initialMs === 0 ? 0 : Math.min(initialMs * factor ** retries, maxMs);
}
