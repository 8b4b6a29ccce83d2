/** Describes the stores and workloads of the `callers` benchmark, and formats its results. */
import { count, megabytes } from '../common/format.ts';
import type { Rate } from '../common/rate.ts';
import { markdownTable } from '../common/report.ts';

/** Redis comes last, because it writes large values to disk long after acknowledging them. */
export const stores = ['embedded-1', 'embedded-3', 'client', 'etcd', 'redis'] as const;
export type Store = (typeof stores)[number];

export type Workload = `${'put' | 'get' | 'lock'}-${1 | 100}` | 'contended-lock' | 'limiter' | 'jobs' | 'large-put';

interface Description {
  readonly title: string;
  readonly callers: number;
  /** Whether the etcd3 library has this operation. Its lock fails instead of waiting. */
  readonly runsOnEtcd: boolean;
}

export const workloads: Readonly<Record<Workload, Description>> = {
  'put-1': { title: 'put, one caller', callers: 1, runsOnEtcd: true },
  'get-1': { title: 'get, one caller', callers: 1, runsOnEtcd: true },
  'put-100': { title: 'put, 100 callers', callers: 100, runsOnEtcd: true },
  'get-100': { title: 'get, 100 callers', callers: 100, runsOnEtcd: true },
  'lock-1': { title: 'lock, one caller', callers: 1, runsOnEtcd: true },
  'lock-100': { title: 'lock, 100 callers, uncontended', callers: 100, runsOnEtcd: true },
  'contended-lock': { title: 'lock, 20 callers, contended', callers: 20, runsOnEtcd: false },
  limiter: { title: 'rate limiter, 100 callers', callers: 100, runsOnEtcd: false },
  jobs: { title: 'jobs, 100 at a time', callers: 100, runsOnEtcd: false },
  'large-put': { title: '60 KiB put, 20 callers', callers: 20, runsOnEtcd: true },
};

/** The medians of one store's turns. */
interface Result extends Rate {
  /** RSS after the workload, of the process that embeds a member or of the largest server. */
  readonly residentBytes: number;
}

export interface CallersRow {
  readonly workload: Workload;
  readonly results: Readonly<Partial<Record<Store, Result>>>;
}

const storeTitles: Readonly<Record<Store, string>> = {
  'embedded-1': 'embedded, unreplicated',
  'embedded-3': 'embedded',
  client: 'client and `kvd`',
  etcd: 'etcd',
  redis: 'Redis',
};

/** Formats all results, each with its p99 latency. */
export function formatCallers(rows: readonly CallersRow[]): string {
  const cells = ({ results }: CallersRow, format: (result: Result) => string): string[] =>
    stores.map((store) => (results[store] === undefined ? '–' : format(results[store])));
  const lines = rows.map((row) => {
    const { title, callers } = workloads[row.workload];
    const figure = ({ p50Ms, perSecond }: Result): string =>
      callers === 1 ? `${latency(p50Ms)} ms` : `${count(perSecond)}/s`;
    return [title, ...cells(row, (result) => `${figure(result)} (${latency(result.p99Ms)})`)];
  });
  const memory = rows
    .filter(({ workload }) => workload === 'put-100')
    .map((row) => ['memory per replica', ...cells(row, ({ residentBytes }) => `${megabytes(residentBytes)} MB`)]);
  return markdownTable(['load', ...stores.map((store) => storeTitles[store])], [...lines, ...memory]);
}

function latency(ms: number): string {
  return ms < 10 ? ms.toPrecision(2) : count(ms);
}
