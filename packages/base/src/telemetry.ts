/**
 * The interfaces of loggers and metrics; the log's lines are written in `kvd/src/log.ts`, metrics
 * in `runtime/src/prometheus.ts`. A log message is a constant lower-case phrase, facts go into
 * fields; metric handles are made once and used on the hot path.
 */
import type { Facts } from './errors.ts';

/** Receives lines of a log, each with its facts as an object. */
export interface Logger {
  /** Takes a line that only helps to find a fault. */
  debug(message: string, fields?: Facts): void;
  /** Takes a line about something normal. */
  info(message: string, fields?: Facts): void;
  /** Takes a line about something that needs a look. */
  warn(message: string, fields?: Facts): void;
  /** Takes a line about something that failed. */
  error(message: string, fields?: Facts): void;
  /** A logger that adds `fields` to every line. */
  with(fields: Facts): Logger;
}

export interface Counter {
  add(amount?: number): void;
}
export interface Gauge {
  set(value: number): void;
}
export interface Histogram {
  /** `value` in the metric's unit: seconds for *_seconds. */
  observe(value: number): void;
}

/** Names, label values and helps of a metric. Labels are fixed when the handle is made. */
export interface MetricSpec {
  /** Full name, as etcd names it where etcd has it. */
  readonly name: string;
  readonly help: string;
  readonly labels?: Readonly<Record<string, string>>;
}

/** Makes metrics. */
export interface Meter {
  /** A number that only rises. */
  counter(spec: MetricSpec): Counter;
  /** A number that rises and falls. */
  gauge(spec: MetricSpec): Gauge;
  /** Counts of values by size; `buckets` are the upper bounds, ascending. */
  histogram(spec: MetricSpec, buckets: readonly number[]): Histogram;
  /** A gauge whose value is read when the metrics are collected. */
  observedGauge(spec: MetricSpec, read: () => number): void;
}

/** `start * factor^i` for i in [0, count): etcd's bucket layouts. */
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
