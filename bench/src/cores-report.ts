/** Estimates throughput on eight-core hosts from the CPU time per operation. */
import { markdownTable } from './report.ts';
import type { Kind } from './servers.ts';
import type { Busiest } from './thread-times.ts';

export interface CoresRow {
  readonly load: string;
  /** Operations per second according to etcd's documentation. */
  readonly documented?: number;
  /** CPU seconds per operation. */
  readonly figures: Readonly<Partial<Record<Kind, Busiest>>>;
}

export interface CoresFindings {
  readonly takenAt: string;
  readonly node: string;
  readonly versions: Readonly<Partial<Record<Kind, string>>>;
  /** Measured time per server and workload, except for the list workload. */
  readonly seconds: number;
  /** Fraction of the host's CPU time that other processes used during the run. */
  readonly othersShare: number;
  readonly rows: readonly CoresRow[];
}

const cores = 8;
/** The main thread plus the threads that read large ranges. */
const busyThreadsOfKvd = 5;

/**
 * Returns the maximum throughput with eight cores per member. etcd can use all cores. kvd is
 * limited by its busiest thread and by its number of threads.
 */
export function ceilings({ figures: { etcd, kvd } }: CoresRow): Readonly<Record<Kind, number | undefined>> {
  return { etcd: etcd && cores / etcd.member, kvd: kvd && Math.min(1 / kvd.thread, busyThreadsOfKvd / kvd.member) };
}

export function formatCores({ rows }: Pick<CoresFindings, 'rows'>): string {
  const times = (found: Busiest | undefined): string =>
    found === undefined ? '–' : `${micros(found.member)} / ${micros(found.thread)}`;
  const lines = rows.map((row) => {
    const most = ceilings(row);
    return [
      row.load,
      ...[times(row.figures.etcd), times(row.figures.kvd)],
      ...[rate(most.etcd), row.documented?.toLocaleString('en-US') ?? '–', rate(most.kvd)],
    ];
  });
  const head = ['workload', 'etcd CPU (µs): member / busiest thread', 'kvd CPU (µs): member / busiest thread'];
  return markdownTable([...head, 'etcd limit', 'etcd published', 'kvd limit'], lines);
}

function micros(seconds: number): string {
  return Math.round(seconds * 1e6).toLocaleString('en-US');
}

/** Rounds to two significant digits, because the value is only an estimate. */
function rate(perSecond: number | undefined): string {
  return perSecond === undefined ? '–' : Number(perSecond.toPrecision(2)).toLocaleString('en-US');
}
