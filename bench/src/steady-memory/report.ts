/** Formats the results of the `steady-memory` benchmark. */
import { megabytes } from '../common/format.ts';
import { groupBy, markdownTable } from '../common/report.ts';
import type { ThreadUsage } from './wakeups.ts';

export type Setup = 'node' | 'embedded' | 'thread' | 'kvd';
export const setups: readonly Setup[] = ['embedded', 'thread', 'kvd'];

export interface SteadyMemoryRow {
  readonly setup: Setup;
  readonly seconds: number;
  /** RSS of the process that holds the member. */
  readonly residentBytes: number;
  /** The part of it that is not backed by files. */
  readonly anonymousBytes: number;
  readonly storeBytes: number;
  /** Rates per second, with `--idle`. */
  readonly threads?: readonly ThreadUsage[] | undefined;
}

const labels: Readonly<Record<Setup, string>> = {
  node: 'Node.js without a member',
  embedded: 'embedded, with the application',
  thread: 'the same with `thread`',
  kvd: '`kvd`, without its client',
};

export function formatSteadyMemory(rows: readonly SteadyMemoryRow[]): string {
  return markdownTable(
    ['one member', 'RSS (MB)', 'anonymous part (MB)', 'store (MB)'],
    rows.map((row) => [labels[row.setup], ...[row.residentBytes, row.anonymousBytes, row.storeBytes].map(megabytes)]),
  );
}

export function formatWakeups(rows: readonly SteadyMemoryRow[]): string {
  const sum = (group: readonly ThreadUsage[], field: 'wakeups' | 'cpuMs'): number =>
    group.reduce((total, thread) => total + thread[field], 0);
  const lines = rows.map(({ setup, threads = [] }) => {
    const woken = threads.filter(({ wakeups }) => wakeups > 0);
    const byName = [...groupBy(woken, ({ name }) => name)].map(
      ([name, group]) => `${name} ${sum(group, 'wakeups').toFixed(1)}`,
    );
    return [setup, sum(threads, 'wakeups').toFixed(1), (sum(threads, 'cpuMs') / 10).toFixed(2), byName.join(', ')];
  });
  return markdownTable(['setup', 'wakeups/s', 'CPU (% of one core)', 'wakeups/s by thread'], lines);
}
