/** Summarizes and formats the results of the `network` benchmark. */
import { groupBy, markdownTable, medians } from './report.ts';
import type { Kind } from './servers.ts';

/** Median results of one server over all rounds. */
export interface NetworkFigures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

export interface NetworkSample extends NetworkFigures {
  readonly kind: Kind;
  /** Name of the scenario, which describes how the followers behave. */
  readonly name: string;
}

export interface NetworkRow {
  readonly name: string;
  readonly figures: Readonly<Partial<Record<Kind, NetworkFigures>>>;
}

export function summarizeNetwork(samples: readonly NetworkSample[]): NetworkRow[] {
  return [...groupBy(samples, ({ name }) => name)].map(([name, group]) => {
    const figures: Partial<Record<Kind, NetworkFigures>> = {};
    for (const kind of ['etcd', 'kvd'] as const) {
      const own = group.filter((sample) => sample.kind === kind);
      const found = medians(own, ['perSecond', 'p50Ms', 'p99Ms', 'maxMs']);
      if (found !== undefined) figures[kind] = found;
    }
    return { name, figures };
  });
}

export function formatNetwork(rows: readonly NetworkRow[]): string {
  const head = ['followers', 'etcd p50', 'p99', 'max', 'kvd p50', 'p99', 'max', 'p50 ratio', 'p99 ratio'];
  const ms = (value: number): string => `${value.toFixed(value < 10 ? 2 : 0)} ms`;
  const cells = (found: NetworkFigures | undefined): string[] =>
    found === undefined ? ['–', '–', '–'] : [found.p50Ms, found.p99Ms, found.maxMs].map(ms);
  const lines = rows.map(({ name, figures: { etcd, kvd } }) => {
    const ratio = (field: 'p50Ms' | 'p99Ms'): string =>
      etcd === undefined || kvd === undefined ? '–' : `${(kvd[field] / etcd[field]).toFixed(2)}×`;
    return [name, ...cells(etcd), ...cells(kvd), ratio('p50Ms'), ratio('p99Ms')];
  });
  return markdownTable(head, lines);
}
