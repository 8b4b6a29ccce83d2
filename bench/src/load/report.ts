/** Summarizes samples as a table of medians per server, with the ratio of kvd to etcd. */

import { count, megabytes, millis, pair, times } from '../common/format.ts';
import { groupBy, markdownTable, medians } from '../common/report.ts';
import type { Kind } from '../servers/programs.ts';
import type { Load, Sample } from './side-by-side.ts';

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

/** Formats the shorter table of the documentation. */
export function formatLoadSummary(rows: readonly Row[]): string {
  const lines = rows.map(({ members, operation, callers, valueBytes, figures, throughputRatio }) => [
    String(members),
    valueBytes < 1_024 ? operation : `${operation}, ${valueBytes / 1_024} KiB`,
    count(callers),
    pair(figures, ({ perSecond }) => count(perSecond)),
    throughputRatio === undefined ? '–' : times(throughputRatio),
    pair(figures, ({ p99Ms }) => millis(p99Ms)),
    pair(figures, ({ residentBytes }) => megabytes(residentBytes / members)),
  ]);
  const head = ['members', 'operation', 'callers', 'requests/s', 'ratio', 'p99 (ms)', 'RSS per member (MB)'];
  return markdownTable(head, lines);
}
