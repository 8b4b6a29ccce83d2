/** The loads of the `go-client` benchmark, and its result table. */
import { count, millis, times } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';
import type { Load } from '../load/side-by-side.ts';

export interface Scenario {
  readonly name: string;
  readonly title: string;
  readonly load: Load;
  /** Measures the first seconds of a new cluster. */
  readonly isCold?: boolean;
}

interface Result {
  readonly perSecond: number;
  readonly p99Ms: number;
}

export interface GoClientRow {
  readonly name: string;
  readonly kvd: Result;
  readonly etcd: Result;
}

const put: Load = { operation: 'put', callers: 1, over: 'leader', valueBytes: 256, watchers: 0 };

export const scenarios: readonly Scenario[] = [
  { name: 'put-leader', title: 'put, one caller at the leader', load: put },
  { name: 'cold', title: "the same, in a new cluster's first 2 s", load: put, isCold: true },
  { name: 'put-follower', title: 'put, one caller at a follower', load: { ...put, over: 'follower' } },
  { name: 'put-10', title: 'put, 10 callers', load: { ...put, callers: 10 } },
  { name: 'put-100', title: 'put, 100 callers', load: { ...put, callers: 100 } },
  { name: 'put-1000', title: 'put, 1,000 callers', load: { ...put, callers: 1_000 } },
  { name: 'get-1000', title: 'get, 1,000 callers', load: { ...put, operation: 'range', callers: 1_000 } },
  { name: 'txn-1000', title: 'transaction, 1,000 callers', load: { ...put, operation: 'txn-mixed', callers: 1_000 } },
  { name: 'stm-lock', title: 'STM under a lock, 10 callers', load: { ...put, operation: 'stm-lock', callers: 10 } },
  {
    name: 'fan-out',
    title: 'put to 1,000 watchers',
    load: { ...put, operation: 'watch', callers: 100, watchers: 1_000 },
  },
  {
    name: 'pages',
    title: 'page of 500 values of 4 KB, 3 callers',
    load: { ...put, operation: 'pages', callers: 3, valueBytes: 4_000 },
  },
  {
    name: 'swap',
    title: 'get and compare-and-swap of 4 KB, 30 callers',
    load: { ...put, operation: 'get-and-swap', callers: 30, valueBytes: 4_000 },
  },
  {
    name: 'fan-out-99',
    title: 'put of 1 KB to 99 watchers',
    load: { ...put, operation: 'watch', callers: 100, valueBytes: 1_000, watchers: 99 },
  },
  // This load is last, because its disk writes would slow down the next one.
  { name: 'put-large', title: 'put of 100 KB, 10 callers', load: { ...put, callers: 10, valueBytes: 100_000 } },
];

export function formatGoClient(rows: readonly GoClientRow[]): string {
  const lines = scenarios.flatMap(({ name, title }) =>
    rows
      .filter((row) => row.name === name)
      .map(({ kvd, etcd }) => [
        title,
        `${count(kvd.perSecond)} / ${count(etcd.perSecond)}`,
        times(kvd.perSecond / etcd.perSecond),
        `${millis(kvd.p99Ms)} / ${millis(etcd.p99Ms)}`,
      ]),
  );
  return markdownTable(['load', 'operations/s', 'ratio', 'p99 (ms)'], lines);
}
