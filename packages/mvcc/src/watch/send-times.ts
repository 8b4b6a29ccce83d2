/**
 * Watch delivery latency metrics, with etcd's names. Each observation covers all watchers of a
 * transaction or of a batch of history, because one loop serves them all.
 */
import { type Clock, exponentialBuckets, type Histogram, type Meter } from '@quorate/base';

/** etcd's histogram buckets, from 1 ms to 8 s. */
export const sendLoopBuckets: readonly number[] = exponentialBuckets(0.001, 2, 14);

export class SendTimes {
  readonly #clock: Clock;
  readonly #pass: Histogram;
  readonly #perEvent: Histogram;
  #startedMs = 0;
  #events = 0;

  constructor(clock: Clock, meter: Meter) {
    this.#clock = clock;
    const histogram = (name: string, help: string): Histogram => meter.histogram({ name, help }, sendLoopBuckets);
    this.#pass = histogram(
      'etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds',
      'Time taken to send the events of one transaction or catch-up batch to watchers, in seconds.',
    );
    this.#perEvent = histogram(
      'etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds',
      'Time taken per event to send events to watchers, in seconds.',
    );
  }

  begin(): void {
    this.#events = 0;
    this.#startedMs = this.#clock.nowMs();
  }

  delivered(events: number): void {
    this.#events += events;
  }

  end(): void {
    if (this.#events === 0) return;
    const seconds = (this.#clock.nowMs() - this.#startedMs) / 1000;
    this.#pass.observe(seconds);
    this.#perEvent.observe(seconds / this.#events);
  }
}
