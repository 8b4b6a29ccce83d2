/** Parses the Prometheus text format of /metrics and computes quantiles between two scrapes. */

export type Labels = Readonly<Record<string, string>>;

export interface Sample {
  readonly labels: Labels;
  readonly value: number;
}

export class Metrics {
  readonly #samples = new Map<string, Sample[]>();

  constructor(text: string) {
    for (const [, name, labels = '', value] of text.matchAll(/^([a-z_]\w*)(?:\{(.*)\})? (\S+)$/gim)) {
      const sample = { labels: labelsOf(labels), value: numberOf(value!) };
      const others = this.#samples.get(name!);
      if (others === undefined) this.#samples.set(name!, [sample]);
      else others.push(sample);
    }
  }

  /** Returns the samples of a metric that match all of `labels`. */
  all(name: string, labels: Labels = {}): readonly Sample[] {
    const wanted = Object.entries(labels);
    const samples = this.#samples.get(name) ?? [];
    return wanted.length === 0
      ? samples
      : samples.filter((sample) => wanted.every(([label, value]) => sample.labels[label] === value));
  }

  /** Returns the sum of the matching samples, or undefined if there are none. */
  value(name: string, labels: Labels = {}): number | undefined {
    const samples = this.all(name, labels);
    return samples.length === 0 ? undefined : samples.reduce((sum, { value }) => sum + value, 0);
  }
}

/**
 * Estimates the quantile `share` of the observations that a histogram recorded between two scrapes.
 * Returns undefined if there were none.
 */
export function quantile(
  share: number,
  now: Metrics,
  before: Metrics,
  name: string,
  labels: Labels = {},
): number | undefined {
  const counts = new Map<number, number>();
  for (const [metrics, sign] of [[now, 1] as const, [before, -1] as const]) {
    for (const { labels: own, value } of metrics.all(`${name}_bucket`, labels)) {
      const limit = numberOf(own['le'] ?? '');
      counts.set(limit, (counts.get(limit) ?? 0) + sign * value);
    }
  }
  const buckets = [...counts].sort(([a], [b]) => a - b);
  const total = buckets.at(-1)?.[1] ?? 0;
  if (total <= 0) return undefined;
  const at = buckets.findIndex(([, count]) => count >= share * total);
  const [limit, count] = buckets[at]!;
  const [lower, countBelow] = buckets[at - 1] ?? [0, 0];
  // The +Inf bucket has no upper bound to interpolate to.
  if (limit === Number.POSITIVE_INFINITY) return lower;
  return lower + ((limit - lower) * (share * total - countBelow)) / (count - countBelow);
}

function numberOf(text: string): number {
  if (text === '+Inf') return Number.POSITIVE_INFINITY;
  return text === '-Inf' ? Number.NEGATIVE_INFINITY : Number(text);
}

const escapes: Readonly<Record<string, string>> = { '\\n': '\n', '\\"': '"', '\\\\': '\\' };

function labelsOf(text: string): Labels {
  if (text === '') return {};
  const pairs = text.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g);
  return Object.fromEntries(
    [...pairs].map(([, name, value]) => [name!, value!.replace(/\\./g, (found) => escapes[found] ?? found)]),
  );
}
