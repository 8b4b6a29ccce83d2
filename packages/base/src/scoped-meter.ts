/** A view of a meter whose series can be removed together. */
import type { Meter, MetricSpec } from './telemetry.ts';

export interface ScopedMeter extends Meter {
  /** Removes all series of this scope. If the meter cannot do that, its gauges are set to 0. */
  close(): void;
}

export function scopedMeter(meter: Meter): ScopedMeter {
  /** Undoes each series, by its name and labels. */
  const removals = new Map<string, () => void>();
  const track = (spec: MetricSpec, reset?: () => void): MetricSpec => {
    const remove = (): void => (meter.remove === undefined ? reset?.() : meter.remove(spec));
    removals.set([spec.name, ...Object.values(spec.labels ?? {})].join('\0'), remove);
    return spec;
  };
  return {
    counter: (spec) => meter.counter(track(spec)),
    gauge: (spec) => meter.gauge(track(spec, () => meter.gauge(spec).set(0))),
    histogram: (spec, buckets) => meter.histogram(track(spec), buckets),
    observedGauge: (spec, read) =>
      meter.observedGauge(
        track(spec, () => meter.observedGauge(spec, () => 0)),
        read,
      ),
    close: () => {
      for (const remove of removals.values()) remove();
      removals.clear();
    },
  };
}
