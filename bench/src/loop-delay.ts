/** Reads a server's metrics, including its event loop delay. */

/**
 * Estimates the p99 event loop delay since the previous reading, as the upper bound of its
 * histogram bucket. Only kvd exports this metric.
 */
export class LoopDelay {
  readonly #endpoint: string;
  #before: readonly number[] = [];

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
  }

  /** Returns milliseconds, or undefined if the server does not export the metric. */
  async p99Ms(): Promise<number | undefined> {
    const metrics = await metricsOf(this.#endpoint);
    const rows = [...metrics.matchAll(/^quorate_event_loop_delay_seconds_bucket\{le="([^"]+)"\} (\S+)$/gm)];
    const counts = rows.map((row) => Number(row[2]));
    const since = counts.map((count, i) => count - (this.#before[i] ?? 0));
    this.#before = counts;
    const at = since.findIndex((count) => count >= (since.at(-1) ?? 0) * 0.99);
    return at < 0 ? undefined : Number(rows[at]![1]) * 1_000;
  }
}

/** Fetches a server's metrics in Prometheus text format. */
export async function metricsOf(endpoint: string): Promise<string> {
  return (await fetch(`http://${endpoint}/metrics`)).text();
}
