/** Describes the loads of the `one-member` benchmark, and reports its results. */
import { count, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';
import type { Turn } from './caller-process.ts';

export const stores = ['quorate', 'sqlite', 'lmdb'] as const;
export type StoreName = (typeof stores)[number];

export type Load = Omit<Turn, 'durationMs'>;

export interface OneMemberRow extends Load {
  /** The calls per second of each store, by round. */
  readonly rates: Readonly<Record<StoreName, readonly number[]>>;
}

const titles: Readonly<Record<StoreName, string>> = { quorate: 'quorate', sqlite: '`node:sqlite`', lmdb: 'plain lmdb' };

/** Formats the median rates, each with the median of the rounds' ratios to SQLite. */
export function formatOneMember(rows: readonly OneMemberRow[], columns: readonly StoreName[] = stores): string {
  const lines = rows.map(({ operation, callers, rates }) => [
    `${operation}, ${callers === 1 ? 'one caller' : `${count(callers)} callers`}`,
    ...columns.map((store) => {
      const rate = `${count(median(rates[store]))}/s`;
      const ratio = median(rates[store].map((own, round) => own / rates.sqlite[round]!));
      return store === 'sqlite' ? rate : `${rate} (${times(ratio)})`;
    }),
  ]);
  return markdownTable(['one member', ...columns.map((store) => titles[store])], lines);
}
