/** What follows for machines with eight cores from the processor time of an operation. */
import { markdownTable } from './report.ts';
import type { Kind } from './servers.ts';
import type { Busiest } from './thread-times.ts';

export interface CoresRow {
  readonly load: string;
  /** Operations a second that etcd's documentation reports. */
  readonly documented?: number;
  /** Processor seconds of an operation. */
  readonly figures: Readonly<Partial<Record<Kind, Busiest>>>;
}

export interface CoresFindings {
  readonly takenAt: string;
  readonly node: string;
  readonly versions: Readonly<Partial<Record<Kind, string>>>;
  /** For which each load but the lists was measured on each server. */
  readonly seconds: number;
  /** Of the processors, that other programs took meanwhile, from 0 to 1. */
  readonly othersShare: number;
  readonly rows: readonly CoresRow[];
}

const cores = 8;
/** The thread that serves, and those that read lists. */
const busyThreadsOfKvd = 5;

/**
 * The most that members with a machine of eight cores each can do: etcd spreads its work over all
 * of them, kvd can do no more than its busiest thread, and has few threads.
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

/** Two digits: an estimate has no more. */
function rate(perSecond: number | undefined): string {
  return perSecond === undefined ? '–' : Number(perSecond.toPrecision(2)).toLocaleString('en-US');
}
