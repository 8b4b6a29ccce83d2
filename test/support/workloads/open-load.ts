/**
 * An open-loop load generator: sends puts at a fixed rate regardless of their outcome, to measure
 * how a concurrent operation affects client latency. Latency counts from the scheduled send time,
 * which avoids coordinated omission.
 */
import type { RawClient } from '../clients/raw-client.ts';

export interface OpenLoadOptions {
  readonly client: RawClient;
  readonly perSecond: number;
  readonly valueBytes: number;
}

export class OpenLoad {
  readonly #options: OpenLoadOptions;
  readonly #value: Buffer;
  readonly #startMs = performance.now();
  readonly #running = new Set<Promise<void>>();
  readonly #timer: ReturnType<typeof setInterval>;
  #tookMs: number[] = [];
  #count = 0;
  failures = 0;

  constructor(options: OpenLoadOptions) {
    this.#options = options;
    this.#value = Buffer.alloc(options.valueBytes, 'v');
    this.#timer = setInterval(() => this.#putDue(), 1);
  }

  /**
   * Returns the sorted latencies, in milliseconds, of the puts that finished since the last call.
   */
  take(): number[] {
    return this.#tookMs.splice(0).sort((a, b) => a - b);
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#running);
  }

  #putDue(): void {
    const { perSecond } = this.#options;
    for (;;) {
      const dueMs = this.#startMs + (this.#count * 1_000) / perSecond;
      if (dueMs > performance.now()) return;
      const put = this.#put(this.#count++, dueMs);
      this.#running.add(put);
      void put.finally(() => this.#running.delete(put));
    }
  }

  async #put(n: number, dueMs: number): Promise<void> {
    try {
      await this.#options.client.put(`open/${n % 1_000}`, this.#value, 30_000);
    } catch {
      this.failures++;
    }
    this.#tookMs.push(performance.now() - dueMs);
  }
}

/** Returns the quantile `share` (0 to 1) of `values`, which must be sorted in ascending order. */
export function quantile(values: readonly number[], share: number): number {
  return values[Math.min(values.length - 1, Math.floor(values.length * share))] ?? Number.NaN;
}
