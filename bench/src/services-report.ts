/** Formats the results of the `services` benchmark. */
import { count, seconds } from './format.ts';
import { markdownTable, median } from './report.ts';

export interface Rate {
  readonly perSecond: number;
  /** CPU time per operation, summed over the service and all servers. */
  readonly cpuMicros: number;
}

/** Throughput of each service. */
export interface Measured {
  readonly sessions: Rate;
  readonly settings: Rate;
}

/** Write outage and failures while the leader was killed. */
export interface Failover {
  /** Longest interval without an acknowledged write. */
  readonly gapMs: number;
  /** Number of failed requests. */
  readonly failed: number;
  /** Number of acknowledged writes. */
  readonly written: number;
  /** Number of acknowledged writes that were missing afterward. */
  readonly lost: number;
}

/** Results of the services written with one library. */
export interface ServicesRow {
  readonly library: string;
  readonly store: string;
  /** Lines of code per service. */
  readonly lines: Readonly<Record<keyof Measured, number>>;
  /** Number of packages that npm installs. */
  readonly packages: number;
  readonly installedBytes: number;
  /** Size of the separate server binary, or undefined if none is needed. */
  readonly serverBytes: number | undefined;
  /** Throughput in each round. Services that were not measured are omitted. */
  readonly rates: readonly Partial<Measured>[];
  readonly failovers: readonly Failover[];
}

export interface ServicesFindings {
  /** Start time in ISO 8601 format. */
  readonly takenAt: string;
  readonly node: string;
  /** Fraction of the host's CPU time that other processes used during the run. */
  readonly othersShare: number;
  readonly rows: readonly ServicesRow[];
}

const rateTitles: Readonly<Record<keyof Measured, string>> = {
  sessions: 'sessions read and written/s',
  settings: 'settings changed/s',
};
const services = Object.keys(rateTitles) as (keyof Measured)[];

/** A table row: its title, and the function that formats the cell of each library. */
type Line = readonly [title: string, cell: (row: ServicesRow) => string];

/** Formats all results, with one column per library. */
export function formatServices({ rows }: ServicesFindings): string {
  const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0)} MB`;
  return tableOf(rows, [
    ...rateLines(rows),
    ...measuredServices(rows).map(
      (name): Line => [`CPU time: ${name}`, (row) => `${count(medianOf(row, name, 'cpuMicros'))} µs`],
    ),
    ...services.map((name): Line => [`lines of code: ${name}`, ({ lines }) => String(lines[name])]),
    ['npm packages installed', ({ packages }) => String(packages)],
    ['installed size', ({ installedBytes }) => megabytes(installedBytes)],
    ['server binary', ({ serverBytes }) => (serverBytes === undefined ? '–' : megabytes(serverBytes))],
  ]);
}

/** Formats only the throughput and failover results. */
export function formatServiceRates(rows: readonly ServicesRow[]): string {
  return tableOf(rows, rateLines(rows));
}

function tableOf(rows: readonly ServicesRow[], lines: readonly Line[]): string {
  const head = ['library', ...rows.map(({ library }) => library)];
  return markdownTable(
    head,
    lines.map(([title, cell]) => [title, ...rows.map(cell)]),
  );
}

function rateLines(rows: readonly ServicesRow[]): Line[] {
  const sum = ({ failovers }: ServicesRow, field: keyof Failover): string =>
    count(failovers.reduce((total, failover) => total + failover[field], 0));
  return [
    ['store', ({ store }) => store],
    ...measuredServices(rows).map((name): Line => [rateTitles[name], (row) => count(medianOf(row, name, 'perSecond'))]),
    ['leader killed: median write outage', ({ failovers }) => seconds(median(failovers.map(({ gapMs }) => gapMs)))],
    ['leader killed: failed requests', (row) => sum(row, 'failed')],
    ['leader killed: lost writes', (row) => `${sum(row, 'lost')} of ${sum(row, 'written')}`],
  ];
}

function measuredServices(rows: readonly ServicesRow[]): (keyof Measured)[] {
  return services.filter((name) => rows[0]!.rates[0]![name] !== undefined);
}

function medianOf({ rates }: ServicesRow, name: keyof Measured, field: keyof Rate): number {
  return median(rates.flatMap((rate) => rate[name]?.[field] ?? []));
}
