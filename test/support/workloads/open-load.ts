/**
 * An open-loop load generator: sends puts at a fixed rate regardless of their outcome, and counts
 * those that fail.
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
  #count = 0;
  failures = 0;

  constructor(options: OpenLoadOptions) {
    this.#options = options;
    this.#value = Buffer.alloc(options.valueBytes, 'v');
    this.#timer = setInterval(() => this.#putDue(), 1);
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
      const put = this.#put(this.#count++);
      this.#running.add(put);
      void put.finally(() => this.#running.delete(put));
    }
  }

  async #put(n: number): Promise<void> {
    try {
      await this.#options.client.put(`open/${n % 1_000}`, this.#value, 30_000);
    } catch {
      this.failures++;
    }
  }
}

/** Returns the quantile `share` (0 to 1) of `values`, which must be sorted in ascending order. */
export function quantile(values: readonly number[], share: number): number {
  return values[Math.min(values.length - 1, Math.floor(values.length * share))] ?? Number.NaN;
}
