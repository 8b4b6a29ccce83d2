/** Summarizes put latency and event loop delay during background work, relative to a baseline. */
import { millis, pair, times } from '../common/format.ts';
import { groupBy, markdownTable, medians } from '../common/report.ts';
import type { Kind } from '../servers/programs.ts';

/** Measurements of one server during one background operation. */
export interface Findings {
  tookMs: number;
  /** Highest p99 event loop delay of any member. It is 0 for etcd, which has no event loop. */
  loopP99Ms: number;
  loopMaxMs: number;
  /**
   * Maximum CPU time of one event loop iteration. Any further delay was spent waiting for a CPU or
   * the disk.
   */
  loopWorkMaxMs: number;
}

export interface PauseSample extends Readonly<Findings> {
  readonly kind: Kind;
  /** Name of the background operation. */
  readonly name: string;
  readonly puts: number;
  readonly failures: number;
  /** Median put latency, measured from each put's scheduled time. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

type Figure =
  | 'tookMs'
  | 'loopP99Ms'
  | 'loopMaxMs'
  | 'loopWorkMaxMs'
  | 'puts'
  | 'failures'
  | 'p50Ms'
  | 'p99Ms'
  | 'maxMs';

/** Median results of one server over all rounds. */
export type PauseFigures = Readonly<Record<Figure, number>> & {
  /** Ratio of this p99 to that of the preceding baseline row. */
  readonly p99Ratio: number;
};

export interface PauseRow {
  readonly name: string;
  readonly figures: Readonly<Partial<Record<Kind, PauseFigures>>>;
}

const fields: readonly Figure[] = [
  'tookMs',
  'loopP99Ms',
  'loopMaxMs',
  'loopWorkMaxMs',
  'puts',
  'failures',
  'p50Ms',
  'p99Ms',
  'maxMs',
];

/** A row whose name has this prefix is the baseline for the rows that follow it. */
const baselinePrefix = 'none';

export function summarizePauses(samples: readonly PauseSample[]): PauseRow[] {
  const usual = new Map<Kind, number>();
  return [...groupBy(samples, ({ name }) => name)].map(([name, group]) => {
    const figures: Partial<Record<Kind, PauseFigures>> = {};
    for (const kind of ['etcd', 'kvd'] as const) {
      const found = medians(
        group.filter((sample) => sample.kind === kind),
        fields,
      );
      if (found === undefined) continue;
      if (name.startsWith(baselinePrefix)) usual.set(kind, found.p99Ms);
      figures[kind] = { ...found, p99Ratio: found.p99Ms / usual.get(kind)! };
    }
    return { name, figures };
  });
}

export function formatPauses(rows: readonly PauseRow[]): string {
  const head = [
    ...['background work', 'etcd put p50', 'p99', 'vs. baseline', 'max', 'kvd put p50', 'p99', 'vs. baseline', 'max'],
    ...['event loop p99', 'max', 'max CPU per iteration'],
  ];
  const ms = (value: number): string => `${value.toFixed(value < 10 ? 1 : 0)} ms`;
  const putsOf = (figures: PauseFigures | undefined): string[] =>
    figures === undefined
      ? ['–', '–', '–', '–']
      : [ms(figures.p50Ms), ms(figures.p99Ms), `${figures.p99Ratio.toFixed(1)}×`, ms(figures.maxMs)];
  const lines = rows.map(({ name, figures: { etcd, kvd } }) => {
    const loop = kvd === undefined ? ['–', '–', '–'] : [kvd.loopP99Ms, kvd.loopMaxMs, kvd.loopWorkMaxMs].map(ms);
    return [name, ...putsOf(etcd), ...putsOf(kvd), ...loop];
  });
  return markdownTable(head, lines);
}

/** Formats the shorter table of the documentation. */
export function formatPausesSummary(rows: readonly PauseRow[]): string {
  const lines = rows.map(({ name, figures }) => [
    name,
    pair(figures, ({ p99Ms }) => millis(p99Ms)),
    figures.kvd === undefined ? '–' : millis(figures.kvd.loopMaxMs),
  ]);
  return markdownTable(['background work', 'put p99 (ms)', 'longest event loop delay (ms)'], lines);
}

/** Formats each p99 with its ratio to the baseline. */
export function formatPauseRatios(rows: readonly PauseRow[]): string {
  const lines = rows.map(({ name, figures }) => [
    name,
    pair(figures, ({ p99Ms }) => millis(p99Ms)),
    pair(figures, ({ p99Ratio }) => times(p99Ratio)),
    pair(figures, ({ tookMs }) => (tookMs / 1_000).toFixed(1)),
  ]);
  return markdownTable(['background work', 'put p99 (ms)', 'ratio to the first row', 'duration (s)'], lines);
}
