/** The results of a sweep, and its table of ratios. */
import { count, times } from '../common/format.ts';
import { groupBy, markdownTable, median, medianInterval } from '../common/report.ts';
import type { Setup } from './suite.ts';

export interface Rounds {
  /** Calls per second, by round. */
  readonly rates: readonly number[];
  /** CPU time per call in all rounds together, because that of other processes has a resolution of 10 ms. */
  readonly cpuMicros: number;
}

/** One run of a row. A setup is absent if it was not selected, or if it lacks the row. */
export interface SweepRow {
  readonly suite: string;
  readonly name: string;
  readonly keyCount: number;
  readonly peer: Setup;
  readonly results: Readonly<Partial<Record<Setup, Rounds>>>;
  readonly baseline: Readonly<Partial<Record<Setup, Rounds>>>;
}

/** Returns the median of the rounds' ratios, because the speed of the host differs between rounds. */
export function rateRatio(own: Rounds, other: Rounds): number {
  return median(own.rates.map((rate, round) => rate / other.rates[round]!));
}

/** Formats a line for each row and setup, worst first. Several runs of a row give their median. */
export function formatSweep(rows: readonly SweepRow[]): string {
  const hasBaseline = rows.some(({ baseline }) => Object.keys(baseline).length > 0);
  const lines = [...groupBy(rows, ({ suite, name, keyCount }) => `${suite} ${name} ${keyCount}`).values()]
    .flatMap((runs) => setupsOf(runs[0]).map((setup) => compare(runs, setup)))
    .sort((one, other) => one.ratio - other.ratio)
    .map(({ cells, baselineCells }) => (hasBaseline ? [...cells, ...baselineCells] : cells));
  const head = ['row', 'setup', 'peer', 'ratio', 'CPU ratio', 'time per call', "peer's time"];
  return markdownTable(hasBaseline ? [...head, 'ratio to baseline', 'CPU ratio to baseline'] : head, lines);
}

export function formatProgress(row: SweepRow): string {
  const ratios = setupsOf(row).map((setup) => `${setup} ${precise(compare([row], setup).ratio)}`);
  return `${row.suite}: ${row.name}: ${ratios.join(', ')}`;
}

function setupsOf({ results, peer }: SweepRow): Setup[] {
  return (Object.keys(results) as Setup[]).filter((setup) => setup !== peer);
}

function compare(runs: readonly SweepRow[], setup: Setup) {
  const { suite, name, peer } = runs[0]!;
  const own = runs.map(({ results }) => results[setup]!);
  const peers = runs.map(({ results }) => results[peer]!);
  const baselines = runs.flatMap(({ baseline }) => baseline[setup] ?? []);
  const ratiosTo = (others: Rounds[]): number[] => own.map((rounds, run) => rateRatio(rounds, others[run]!));
  const cpuRatioTo = (others: Rounds[]): string =>
    precise(median(own.map(({ cpuMicros }, run) => others[run]!.cpuMicros / cpuMicros)));
  const ratio = median(ratiosTo(peers));
  return {
    ratio,
    cells: [`${suite}: ${name}`, setup, peer, precise(ratio), cpuRatioTo(peers), timeOf(own), timeOf(peers)],
    baselineCells:
      baselines.length < runs.length ? ['–', '–'] : [withInterval(ratiosTo(baselines)), cpuRatioTo(baselines)],
  };
}

function withInterval(ratios: readonly number[]): string {
  const interval = medianInterval(ratios)?.map(precise).join(' to ');
  return precise(median(ratios)) + (interval === undefined ? '' : ` (95% interval ${interval})`);
}

function precise(ratio: number): string {
  return ratio < 0.1 ? `${ratio.toFixed(3)}×` : times(ratio);
}

function timeOf(runs: readonly Rounds[]): string {
  const micros = 1e6 / median(runs.flatMap(({ rates }) => rates));
  const [value, unit] = micros < 1_000 ? [micros, 'µs'] : [micros / 1_000, 'ms'];
  return `${value < 100 ? value.toPrecision(3) : count(value)} ${unit}`;
}
