/**
 * The metric of how long writes took, by type (`etcd_server_request_duration_seconds`); that of
 * reads: `services/read-times.ts`.
 */
import { exponentialBuckets, type Histogram, type Meter } from '@quorate/base';

/** From 1 ms to 8 s, as etcd has them. */
const secondsBuckets = exponentialBuckets(0.001, 2, 14);

/** Requests of one type. */
export class RequestTimes {
  readonly #meter: Meter;
  readonly #type: string;
  #answered: Histogram | undefined;
  #failed: Histogram | undefined;

  constructor(meter: Meter, type: string) {
    this.#meter = meter;
    this.#type = type;
  }

  /** Series are made when there is something in them, as in etcd. */
  observe(ms: number, isAnswered: boolean): void {
    if (isAnswered) this.#answered ??= this.#histogram(true);
    else this.#failed ??= this.#histogram(false);
    (isAnswered ? this.#answered : this.#failed)!.observe(ms / 1000);
  }

  #histogram(isAnswered: boolean): Histogram {
    const labels = { type: this.#type, success: String(isAnswered) };
    const help = 'Request latency in seconds, from arrival to response.';
    return this.#meter.histogram({ name: 'etcd_server_request_duration_seconds', help, labels }, secondsBuckets);
  }
}
