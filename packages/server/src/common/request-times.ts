/** Records request latency by type in `etcd_server_request_duration_seconds`. */
import { exponentialBuckets, type Histogram, type Meter } from '@quorate/base';

/** The same buckets as etcd, from 1 ms to 8 s. */
const secondsBuckets = exponentialBuckets(0.001, 2, 14);

/** Latency histograms for one request type. */
export class RequestTimes {
  readonly #meter: Meter;
  readonly #type: string;
  #succeeded: Histogram | undefined;
  #failed: Histogram | undefined;

  constructor(meter: Meter, type: string) {
    this.#meter = meter;
    this.#type = type;
  }

  /** Records one request. Series are created on first use, as in etcd. */
  observe(ms: number, isSuccess: boolean): void {
    if (isSuccess) this.#succeeded ??= this.#histogram(true);
    else this.#failed ??= this.#histogram(false);
    (isSuccess ? this.#succeeded : this.#failed)!.observe(ms / 1000);
  }

  #histogram(isSuccess: boolean): Histogram {
    const labels = { type: this.#type, success: String(isSuccess) };
    const help = 'Request latency in seconds, from arrival to response.';
    return this.#meter.histogram({ name: 'etcd_server_request_duration_seconds', help, labels }, secondsBuckets);
  }
}
