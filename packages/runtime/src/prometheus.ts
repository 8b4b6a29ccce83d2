/**
 * Implements Meter for Prometheus. Handles count in plain fields, because prom-client looks up
 * labels on every increment (0.38 µs for four labels, against a budget of 20 µs per put).
 * prom-client adds the standard process metrics and formats the output. It is loaded on the first
 * scrape to speed up startup.
 */
import { brand, type Counter, type Gauge, type Histogram, invariant, type Meter, type MetricSpec } from '@quorate/base';
import type { Metric, Counter as PromCounter, Registry } from 'prom-client';

type MetricType = 'counter' | 'gauge' | 'histogram';
type Labels = Readonly<Record<string, string>>;

/** One sample, in the form that prom-client expects. */
interface Sample {
  readonly metricName: string;
  readonly labels: Record<string, string | number>;
  readonly value: number;
}

interface Series {
  samples(name: string, labels: Labels): Sample[];
}

/** Collects Prometheus metrics. Pass it to `open` as `meter`, and serve its {@link text}. */
export class PromMeter implements Meter {
  static {
    brand(PromMeter, 'PromMeter', Object);
  }

  /** Content type of {@link text}. */
  readonly contentType: string = 'text/plain; version=0.0.4; charset=utf-8';
  readonly #hasProcessMetrics: boolean;
  readonly #families = new Map<string, Family>();
  #registry: Promise<Registry> | undefined;

  /** With `processMetrics`, adds prom-client's defaults: `process_*` and `nodejs_*`. */
  constructor(options: { readonly processMetrics: boolean }) {
    this.#hasProcessMetrics = options.processMetrics;
  }

  /** Returns all metrics in the Prometheus text format. */
  async text(): Promise<string> {
    // A failed import is tried again by the next call.
    this.#registry ??= this.#makeRegistry().catch((error: unknown) => {
      this.#registry = undefined;
      throw error;
    });
    const registry = await this.#registry;
    // prom-client formats any object with get(), but its types accept only its own classes.
    for (const family of this.#families.values()) registry.registerMetric(family as unknown as Metric);
    return registry.metrics();
  }

  async #makeRegistry(): Promise<Registry> {
    const { collectDefaultMetrics, Registry } = await import('prom-client');
    const registry = new Registry();
    if (this.#hasProcessMetrics) {
      collectDefaultMetrics({ register: registry });
      countEarlierCpuTime(registry);
    }
    return registry;
  }

  counter(spec: MetricSpec): Counter {
    return this.#family('counter', spec).series(spec, () => new CounterSeries());
  }

  gauge(spec: MetricSpec): Gauge {
    return this.#family('gauge', spec).series(spec, () => new GaugeSeries());
  }

  histogram(spec: MetricSpec, buckets: readonly number[]): Histogram {
    return this.#family('histogram', spec).series(spec, () => new HistogramSeries(buckets));
  }

  /**
   * Registers a gauge that is read at scrape time. A later call with the same labels replaces
   * `read`.
   */
  observedGauge(spec: MetricSpec, read: () => number): void {
    this.#family('gauge', spec).series(spec, () => new GaugeSeries()).read = read;
  }

  /** Stops exporting a series. */
  remove(spec: MetricSpec): void {
    this.#families.get(spec.name)?.remove(spec);
  }

  #family(type: MetricType, spec: MetricSpec): Family {
    let family = this.#families.get(spec.name);
    if (family === undefined) {
      family = new Family(type, spec);
      this.#families.set(spec.name, family);
    }
    family.check(type);
    return family;
  }
}

/** Adds the CPU time used before prom-client was loaded, which it does not count. */
function countEarlierCpuTime(registry: Registry): void {
  const { user, system } = process.cpuUsage();
  const seconds = { user_: user / 1e6, system_: system / 1e6, '': (user + system) / 1e6 };
  for (const [kind, earlier] of Object.entries(seconds)) {
    (registry.getSingleMetric(`process_cpu_${kind}seconds_total`) as PromCounter).inc(earlier);
  }
}

/** All series with the same metric name. */
class Family {
  readonly name: string;
  readonly help: string;
  readonly type: MetricType;
  readonly aggregator = 'sum';
  readonly #labelNames: readonly string[];
  readonly #series = new Map<string, { readonly labels: Labels; readonly series: Series }>();

  constructor(type: MetricType, spec: MetricSpec) {
    this.name = spec.name;
    this.help = spec.help;
    this.type = type;
    // etcd sorts labels by name, and scripts match its series as text.
    this.#labelNames = Object.keys(spec.labels ?? {}).sort();
  }

  check(type: MetricType): void {
    invariant(type === this.type, 'metric is already registered with a different type', { name: this.name, type });
  }

  /**
   * Returns the series with the labels of `spec`, creating it on first use. Its class follows from
   * the family's type.
   */
  series<S extends Series>(spec: MetricSpec, make: () => S): S {
    const labels = spec.labels ?? {};
    const key = this.#keyOf(labels);
    const known = this.#series.get(key);
    if (known !== undefined) return known.series as S;
    const series = make();
    this.#series.set(key, { labels, series });
    return series;
  }

  remove({ labels = {} }: MetricSpec): void {
    this.#series.delete(this.#keyOf(labels));
  }

  /** Builds a lookup key without sorting or JSON, because startup creates about 1,000 series. */
  #keyOf(labels: Labels): string {
    const names = this.#labelNames;
    let isSame = Object.keys(labels).length === names.length;
    let key = '';
    for (const name of names) {
      const value = labels[name];
      isSame &&= value !== undefined;
      key += `${value}\0`;
    }
    invariant(isSame, 'metric is already registered with different labels', { name: this.name });
    return key;
  }

  /** Called by prom-client on each scrape. */
  get(): { name: string; help: string; type: MetricType; values: Sample[] } {
    const values = [...this.#series.values()].flatMap(({ labels, series }) => {
      const sorted = Object.fromEntries(this.#labelNames.map((name) => [name, labels[name]!]));
      return series.samples(this.name, sorted);
    });
    return { name: this.name, help: this.help, type: this.type, values };
  }
}

class CounterSeries implements Counter, Series {
  #value = 0;

  add(amount = 1): void {
    this.#value += amount;
  }

  samples(name: string, labels: Labels): Sample[] {
    return [{ metricName: name, labels, value: this.#value }];
  }
}

class GaugeSeries implements Gauge, Series {
  read: (() => number) | undefined;
  #value = 0;

  set(value: number): void {
    this.#value = value;
  }

  samples(name: string, labels: Labels): Sample[] {
    return [{ metricName: name, labels, value: this.read === undefined ? this.#value : this.read() }];
  }
}

class HistogramSeries implements Histogram, Series {
  readonly #bounds: readonly number[];
  /** Non-cumulative count per bucket. The last one is the +Inf bucket. */
  readonly #counts: number[];
  #sum = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#counts = new Array<number>(bounds.length + 1).fill(0);
  }

  observe(value: number): void {
    const bounds = this.#bounds;
    let bucket = 0;
    while (bucket < bounds.length && value > bounds[bucket]!) bucket++;
    this.#counts[bucket]!++;
    this.#sum += value;
  }

  samples(name: string, labels: Labels): Sample[] {
    let count = 0;
    const samples: Sample[] = this.#counts.map((inBucket, i) => {
      count += inBucket;
      return { metricName: `${name}_bucket`, labels: { ...labels, le: this.#bounds[i] ?? '+Inf' }, value: count };
    });
    samples.push({ metricName: `${name}_sum`, labels, value: this.#sum });
    samples.push({ metricName: `${name}_count`, labels, value: count });
    return samples;
  }
}
