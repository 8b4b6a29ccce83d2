/** The result table of the `compare` benchmark. */
import { count, megabytes, times } from '../common/format.ts';
import { markdownTable, median, medianInterval } from '../common/report.ts';

type Field = 'perSecond' | 'cpuMicrosPerOperation' | 'p50Ms' | 'p99Ms' | 'residentBytes' | 'failures';

/** One round of one build. */
export type Result = Readonly<Record<Field, number>>;

export interface Comparison {
  readonly load: { operation: string; callers: number; valueBytes: number; over?: string };
  /** By build and round. */
  readonly results: readonly (readonly Result[])[];
}

const decimal = (value: number): string => value.toFixed(2);
const columns = [
  { field: 'perSecond', title: 'calls/s', format: count, hasRatio: true },
  { field: 'cpuMicrosPerOperation', title: 'CPU per call (µs)', format: decimal, hasRatio: true },
  { field: 'p50Ms', title: 'p50 (ms)', format: decimal, hasRatio: false },
  { field: 'p99Ms', title: 'p99 (ms)', format: decimal, hasRatio: false },
  { field: 'residentBytes', title: 'total RSS (MB)', format: megabytes, hasRatio: false },
  { field: 'failures', title: 'failures', format: count, hasRatio: false },
] as const;

export function formatComparisons(builds: readonly string[], comparisons: readonly Comparison[]): string {
  const lines = comparisons.flatMap(({ load, results }) =>
    results.map((rounds, build) => [
      load.over === undefined ? load.operation : `${load.operation} (${load.over})`,
      ...[count(load.callers), `${load.valueBytes} B`, builds[build]!],
      ...columns.map(({ field, format, hasRatio }) => {
        const values = rounds.map((result) => result[field]);
        if (!hasRatio || build === 0) return format(median(values));
        // The host's speed differs between rounds, so only results of the same round are compared.
        const ratios = values.map((value, round) => value / results[0]![round]![field]);
        const interval = medianInterval(ratios)?.map(times).join(' to ');
        const spread = interval ? `95% interval ${interval}` : `by round ${ratios.map(decimal).join(' ')}`;
        return `${format(median(values))} (${times(median(ratios))}, ${spread})`;
      }),
    ]),
  );
  return markdownTable(['operation', 'callers', 'value', 'build', ...columns.map(({ title }) => title)], lines);
}
