/** The report of `npm run bench -- services`: small services on three stores, from their findings to a table. */
import { count, seconds, times } from './goal.ts';
import { markdownTable, median } from './report.ts';

export interface Rate {
  readonly perSecond: number;
  /** Processor time of one, of the service and all servers together. */
  readonly cpuMicros: number;
}

/** How fast locks are taken, jobs done, sessions written, settings changed. */
export interface Measured {
  readonly lock: Rate;
  readonly queue: Rate;
  readonly sessions: Rate;
  readonly settings: Rate;
}

/** What callers saw who wrote while the leader was killed. */
export interface Failover {
  /** The longest time without an acknowledged write. */
  readonly gapMs: number;
  /** Calls that were rejected. */
  readonly failed: number;
  /** Writes that were acknowledged. */
  readonly written: number;
  /** Those of them that were gone afterwards. */
  readonly lost: number;
}

/** Services written with one library. */
export interface ServicesRow {
  readonly library: string;
  readonly store: string;
  /** Of code, by service. */
  readonly lines: Readonly<Record<keyof Measured, number>>;
  /** What npm installs. */
  readonly packages: number;
  readonly installedBytes: number;
  /** The program of a server that has to run beside; undefined when there is none. */
  readonly serverBytes: number | undefined;
  /** By round; without those that were not measured. */
  readonly rates: readonly Partial<Measured>[];
  readonly failovers: readonly Failover[];
}

/** The results of `npm run bench -- services`, which may be of another day than the other figures. */
export interface ServicesFindings {
  /** ISO 8601. */
  readonly takenAt: string;
  readonly node: string;
  /** The share of the processors that other programs took meanwhile, from 0 to 1. */
  readonly othersShare: number;
  readonly rows: readonly ServicesRow[];
}

const services = {
  lock: 'a lock',
  queue: 'a job queue',
  sessions: 'sessions',
  settings: 'live settings',
} as const;
const unitsOf: Readonly<Record<keyof Measured, string>> = {
  lock: 'locks taken and released',
  queue: 'jobs added and done',
  sessions: 'sessions read and written',
  settings: 'settings changed',
};

/** A column for each library; ratios are to the first. */
export function formatServices({ rows }: ServicesFindings): string {
  const names = Object.keys(services) as (keyof Measured)[];
  const measured = names.filter((name) => rows[0]!.rates[0]![name] !== undefined);
  const cells = (title: string, cell: (row: ServicesRow) => string): string[] => [title, ...rows.map(cell)];
  const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0)} MB`;
  const medianOf = ({ rates }: ServicesRow, name: keyof Measured, field: keyof Rate): number =>
    median(rates.flatMap((rate) => rate[name]?.[field] ?? []));
  const sum = ({ failovers }: ServicesRow, field: keyof Failover): number =>
    failovers.reduce((all, failover) => all + failover[field], 0);
  return markdownTable(
    ['', ...rows.map(({ library }) => library)],
    [
      cells('store', ({ store }) => store),
      ...names.map((name) => cells(`lines: ${services[name]}`, ({ lines }) => String(lines[name]))),
      cells('packages that npm installs', ({ packages }) => String(packages)),
      cells('their size', ({ installedBytes }) => megabytes(installedBytes)),
      cells('program of the server', ({ serverBytes }) => (serverBytes === undefined ? '–' : megabytes(serverBytes))),
      ...measured.map((name) =>
        cells(`${unitsOf[name]} a second`, (row) => {
          const rate = medianOf(row, name, 'perSecond');
          return `${count(rate)} (${times(rate / medianOf(rows[0]!, name, 'perSecond'))})`;
        }),
      ),
      ...measured.map((name) =>
        cells(`processor time: ${services[name]}`, (row) => `${count(medianOf(row, name, 'cpuMicros'))} µs`),
      ),
      // Whatever else the machine does makes it longer, never shorter.
      cells('leader killed: no write for, shortest / median', ({ failovers }) => {
        const gaps = failovers.map(({ gapMs }) => gapMs);
        return `${seconds(Math.min(...gaps))} / ${seconds(median(gaps))}`;
      }),
      cells('calls that failed', (row) => count(sum(row, 'failed'))),
      cells(
        'acknowledged writes that were lost',
        (row) => `${count(sum(row, 'lost'))} of ${count(sum(row, 'written'))}`,
      ),
    ],
  );
}
