/**
 * The logger and metrics interfaces. Log messages are constant lower-case phrases with variable
 * data in fields. Metric handles are created once and reused on the hot path.
 */
import type { LogFields } from './errors.ts';

/** A structured logger. Each method takes a message and an object of fields. */
export interface Logger {
  /** Logs details that are only useful for troubleshooting. */
  debug(message: string, fields?: LogFields): void;
  /** Logs a normal event. */
  info(message: string, fields?: LogFields): void;
  /** Logs a condition that may need an operator's attention. */
  warn(message: string, fields?: LogFields): void;
  /** Logs a failure. */
  error(message: string, fields?: LogFields): void;
  /** Returns a child logger that adds `fields` to every line. */
  with(fields: LogFields): Logger;
}

/** A logger like that of NestJS, which has `log` instead of `info`. */
export interface NestLogger extends Pick<Logger, 'debug' | 'warn' | 'error'> {
  /** Logs a normal event. */
  log(message: string, fields?: LogFields): void;
}

export interface Counter {
  add(amount?: number): void;
}
export interface Gauge {
  set(value: number): void;
}
export interface Histogram {
  /** Records `value` in the metric's unit, such as seconds for `*_seconds`. */
  observe(value: number): void;
}

/** The name, help text and labels of a metric. Labels are fixed when the handle is created. */
export interface MetricSpec {
  /** The full metric name, which matches etcd's if etcd has the metric. */
  readonly name: string;
  readonly help: string;
  readonly labels?: Readonly<Record<string, string>>;
}

/** Creates metric handles. */
export interface Meter {
  /** Returns a counter, whose value only increases. */
  counter(spec: MetricSpec): Counter;
  /** Returns a gauge, whose value can increase and decrease. */
  gauge(spec: MetricSpec): Gauge;
  /** Returns a histogram. `buckets` are the upper bounds in ascending order. */
  histogram(spec: MetricSpec, buckets: readonly number[]): Histogram;
  /** Registers a gauge whose value is read at collection time. */
  observedGauge(spec: MetricSpec, read: () => number): void;
  /** Stops exporting a series, for example of a member that has given up its seat. */
  remove?(spec: MetricSpec): void;
}

/** Returns the bucket bounds `start * factor^i` for i in [0, count), as etcd's histograms use. */
export function exponentialBuckets(start: number, factor: number, count: number): number[] {
  return Array.from({ length: count }, (_, i) => start * factor ** i);
}

export const silentLogger: Logger = {
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
  with: () => silentLogger,
};

const noCounter: Counter = { add: () => {} };
const noGauge: Gauge = { set: () => {} };
const noHistogram: Histogram = { observe: () => {} };

export const silentMeter: Meter = {
  counter: () => noCounter,
  gauge: () => noGauge,
  histogram: () => noHistogram,
  observedGauge: () => {},
};
