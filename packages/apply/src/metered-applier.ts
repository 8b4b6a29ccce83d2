/** Records the apply duration of each request kind in `etcd_server_apply_duration_seconds`. */
import { type Clock, exponentialBuckets, type Histogram, type Meter } from '@quorate/base';
import { type InternalRaftRequest, KvError } from '@quorate/proto';
import type { Applier, Outcome, Unfinished } from './applier.ts';
import { kindOf } from './request-kinds.ts';

/** etcd's histogram buckets, from 0.1 ms to 53 s. */
const secondsBuckets = exponentialBuckets(0.0001, 2, 20);

export class MeteredApplier implements Applier {
  readonly #next: Applier;
  readonly #clock: Clock;
  readonly #meter: Meter;
  /**
   * Histograms by operation, for successful and for rejected requests. Created lazily, as in etcd.
   */
  readonly #seconds = [new Map<string, Histogram>(), new Map<string, Histogram>()] as const;
  #sinceMs: number;

  constructor(next: Applier, clock: Clock, meter: Meter) {
    this.#next = next;
    this.#clock = clock;
    this.#meter = meter;
    this.#sinceMs = clock.nowMs();
  }

  /** The time at which the last request finished or the current batch started. */
  get nowMs(): number {
    return this.#sinceMs;
  }

  /**
   * Starts a batch. Each request is timed from the end of the previous one, which saves a clock
   * read that costs as much as the guards of a put.
   */
  begin(): void {
    this.#sinceMs = this.#clock.nowMs();
  }

  apply(request: InternalRaftRequest, responseBytesMax: number): Outcome | Unfinished {
    try {
      const outcome = this.#next.apply(request, responseBytesMax);
      if (outcome.op !== 'steps') this.#observe(request, true);
      return outcome;
    } catch (error) {
      if (error instanceof KvError) this.#observe(request, false);
      throw error;
    }
  }

  /** Records a multi-step request after its last step. */
  finished(request: InternalRaftRequest, isDone: boolean): void {
    this.#observe(request, isDone);
  }

  #observe(request: InternalRaftRequest, isDone: boolean): void {
    const op = kindOf(request)?.op ?? 'unknown';
    const known = this.#seconds[isDone ? 0 : 1];
    let histogram = known.get(op);
    if (histogram === undefined) {
      histogram = this.#histogram(op, isDone);
      known.set(op, histogram);
    }
    const nowMs = this.#clock.nowMs();
    histogram.observe((nowMs - this.#sinceMs) / 1000);
    this.#sinceMs = nowMs;
  }

  #histogram(op: string, isDone: boolean): Histogram {
    const labels = { version: 'v3', op, success: String(isDone) };
    const help = 'Time taken to apply a committed request, in seconds.';
    return this.#meter.histogram({ name: 'etcd_server_apply_duration_seconds', help, labels }, secondsBuckets);
  }
}
