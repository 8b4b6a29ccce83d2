/** A latency histogram in milliseconds. Node.js records whole numbers, which are nanoseconds here. */
import { createHistogram } from 'node:perf_hooks';

const nanosPerMs = 1e6;

export class Histogram {
  readonly #nanos = createHistogram();

  record(ms: number): void {
    this.#nanos.record(Math.max(1, Math.round(ms * nanosPerMs)));
  }

  get count(): number {
    return this.#nanos.count;
  }

  get meanMs(): number {
    return this.count === 0 ? 0 : this.#nanos.mean / nanosPerMs;
  }

  get maxMs(): number {
    return this.#nanos.max / nanosPerMs;
  }

  /** Returns a percentile. `share` is in (0, 1], for example 0.99 for p99. */
  percentileMs(share: number): number {
    return this.#nanos.percentile(share * 100) / nanosPerMs;
  }
}
