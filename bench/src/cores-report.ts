/** What follows for machines with eight cores from the processor time of an operation. */
import { othersShareMax } from './machine-use.ts';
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
const documentation =
  'https://github.com/etcd-io/etcd/blob/29d42fa1d26cd322919fb95e03ab4ee4a52f6687/' +
  'Documentation/op-guide/performance.md';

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
  const head = ['', 'etcd, µs: member / thread', 'kvd, µs: member / thread'];
  return markdownTable([...head, 'etcd at most', 'etcd documents', 'kvd at most'], lines);
}

/** The section of the page of figures. */
export function describeCores(findings: CoresFindings): string {
  const { takenAt, node, versions, seconds, othersShare } = findings;
  const names = Object.values(versions).map((version) => version.replace(' Version: ', ' '));
  const disturbance = othersShare > othersShareMax ? ', which makes processor times longer, for both' : '';
  return `A member of kvd serves on one thread, so more than two cores do not make it faster; etcd uses all. This is the
processor time of an operation on the busiest member, all its threads and the busiest one, and what follows for members
that have a machine of eight cores each: an estimate, in operations a second of the whole cluster, if disks and network
keep up and etcd loses nothing between its threads.

${formatCores(findings)}

- \`npm run bench -- cores\`, ${takenAt.slice(0, 10)}, Node.js ${node}; ${names.join(', ')}; ${seconds} s of each load,
  with values of 256 bytes and 1,000 callers.
- Other programs used ${(othersShare * 100).toFixed(0)} % of the processors meanwhile${disturbance}.
- etcd documents [what version 3.2 did](${documentation}) on three
  machines of eight virtual processors, with values of 256 bytes and 1,000 clients.`;
}

function micros(seconds: number): string {
  return Math.round(seconds * 1e6).toLocaleString('en-US');
}

/** Two digits: an estimate has no more. */
function rate(perSecond: number | undefined): string {
  return perSecond === undefined ? '–' : Number(perSecond.toPrecision(2)).toLocaleString('en-US');
}
