/** Formats the results of the `steady-memory` benchmark. */
import { megabytes } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';

export type Setup = 'embedded' | 'thread' | 'kvd';
export const setups: readonly Setup[] = ['embedded', 'thread', 'kvd'];

export interface SteadyMemoryRow {
  readonly setup: Setup;
  readonly seconds: number;
  /** RSS of the process that holds the member. */
  readonly residentBytes: number;
  /** The part of it that is not backed by files. */
  readonly anonymousBytes: number;
  readonly storeBytes: number;
}

const labels: Readonly<Record<Setup, string>> = {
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
