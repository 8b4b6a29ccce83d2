/** Summarizes samples as a table of medians per server, with the ratio of kvd to etcd. */

import type { Load, Sample } from '../load/side-by-side.ts';
import type { Kind } from '../servers/servers.ts';

/** Median results of one server for one workload. */
export interface LoadFigures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** CPU time per operation, summed over all members. */
  readonly cpuMicrosPerOperation: number;
  /** CPU time of the busiest member and the busiest thread. Older results lack these fields. */
  readonly memberMicrosPerOperation?: number;
  readonly threadMicrosPerOperation?: number;
  readonly residentBytes: number;
  readonly diskBytes: number;
}

export interface Row extends Load {
  readonly members: number;
  readonly figures: Readonly<Partial<Record<Kind, LoadFigures>>>;
  /** kvd's throughput divided by etcd's; higher is better. Undefined if etcd was not measured. */
  readonly throughputRatio: number | undefined;
  /** kvd's p99 divided by etcd's; lower is better. */
  readonly p99Ratio: number | undefined;
}

export function summarize(samples: readonly Sample[]): Row[] {
  const groups = groupBy(samples, ({ members, operation, callers, over, valueBytes, watchers }) =>
    [members, operation, callers, over, valueBytes, watchers].join('/'),
  );
  return [...groups.values()].map((group) => {
    const { members, operation, callers, over, valueBytes, watchers } = group[0];
    const kvd = figuresOf(group, 'kvd');
    const etcd = figuresOf(group, 'etcd');
    return {
      members,
      operation,
      callers,
      over,
      valueBytes,
      watchers,
      figures: { ...(etcd && { etcd }), ...(kvd && { kvd }) },
      throughputRatio: kvd && etcd && kvd.perSecond / etcd.perSecond,
      p99Ratio: kvd && etcd && kvd.p99Ms / etcd.p99Ms,
    };
  });
}

function figuresOf(group: readonly Sample[], kind: Kind): LoadFigures | undefined {
  return medians(
    group.filter((sample) => sample.kind === kind),
    [
      ...(['perSecond', 'p50Ms', 'p99Ms', 'residentBytes', 'diskBytes'] as const),
      ...(['cpuMicrosPerOperation', 'memberMicrosPerOperation', 'threadMicrosPerOperation'] as const),
    ],
  );
}

/** Groups items by name, in order of first occurrence. */
export function groupBy<T>(items: readonly T[], nameOf: (item: T) => string): Map<string, [T, ...T[]]> {
  const groups = new Map<string, [T, ...T[]]>();
  for (const item of items) {
    const group = groups.get(nameOf(item));
    if (group === undefined) groups.set(nameOf(item), [item]);
    else group.push(item);
  }
  return groups;
}

/** Returns the median of each field, or undefined if there are no measurements. */
export function medians<Field extends string>(
  measurements: readonly Readonly<Record<Field, number>>[],
  fields: readonly Field[],
): Record<Field, number> | undefined {
  if (measurements.length === 0) return undefined;
  const entries = fields.map((field) => [field, median(measurements.map((one) => one[field]))]);
  return Object.fromEntries(entries) as Record<Field, number>;
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/**
 * Returns a confidence interval of at least 95% for the median, from order statistics, so it assumes
 * no distribution. Fewer than six values have none.
 */
export function medianInterval(values: readonly number[]): readonly [low: number, high: number] | undefined {
  const sorted = [...values].sort((a, b) => a - b);
  // The number of values below the true median is binomial.
  let rank = 0;
  let probability = 0.5 ** sorted.length;
  for (let tail = probability; tail <= 0.025; tail += probability) {
    probability *= (sorted.length - rank) / (rank + 1);
    rank++;
  }
  return rank === 0 ? undefined : [sorted[rank - 1]!, sorted.at(-rank)!];
}

export function markdownTable(head: readonly string[], lines: readonly (readonly string[])[]): string {
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

export function formatTable(rows: readonly Row[]): string {
  const threadOf = (found: LoadFigures | undefined): string => found?.threadMicrosPerOperation?.toFixed(0) ?? '–';
  const hasThreads = rows.some(({ figures }) => (figures.kvd ?? figures.etcd)?.threadMicrosPerOperation !== undefined);
  const head = [
    ...['members', 'operation', 'callers', 'target', 'value', 'watchers', 'etcd/s', 'kvd/s', 'ratio'],
    ...['etcd p99', 'kvd p99', 'ratio', 'CPU µs/op, etcd / kvd'],
    ...(hasThreads ? ['busiest thread'] : []),
  ];
  const lines = rows.map((row) => {
    const { etcd, kvd } = row.figures;
    return [
      String(row.members),
      row.operation,
      String(row.callers),
      row.over === 'all' ? 'all members' : row.over,
      `${row.valueBytes} B`,
      String(row.watchers),
      etcd === undefined ? '–' : etcd.perSecond.toFixed(0),
      kvd === undefined ? '–' : kvd.perSecond.toFixed(0),
      row.throughputRatio === undefined ? '–' : `${row.throughputRatio.toFixed(2)}×`,
      etcd === undefined ? '–' : `${etcd.p99Ms.toFixed(2)} ms`,
      kvd === undefined ? '–' : `${kvd.p99Ms.toFixed(2)} ms`,
      row.p99Ratio === undefined ? '–' : `${row.p99Ratio.toFixed(2)}×`,
      `${etcd?.cpuMicrosPerOperation.toFixed(0) ?? '–'} / ${kvd?.cpuMicrosPerOperation.toFixed(0) ?? '–'}`,
      ...(hasThreads ? [`${threadOf(etcd)} / ${threadOf(kvd)}`] : []),
    ];
  });
  return markdownTable(head, lines);
}
