/** Describes the loads of the `one-member` benchmark, and reports its results. */
import { count, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';
import type { Turn } from './caller-process.ts';
import { operations } from './operations.ts';

export const stores = ['quorate', 'thread', 'sqlite', 'tuned-sqlite', 'lmdb'] as const;
export type StoreName = (typeof stores)[number];

/** The default number of keys. All of them fit in the read cache. */
export const cachedKeyCount = 10_000;
/** With this many keys, nearly all gets miss the read cache. */
export const uncachedKeyCount = 1_000_000;
/** The rows of this many keys fit in the row cache, which serves lists. */
export const cachedRowCount = 100_000;
/** The rows of this many keys take about 2.5 times the row cache's default size. */
export const uncachedRowCount = 550_000;

export type Load = Omit<Turn, 'durationMs'>;

export interface OneMemberRow extends Load {
  readonly keyCount?: number;
  /** The calls per second of each store that was measured, by round. */
  readonly rates: Readonly<Partial<Record<StoreName, readonly number[]>>>;
}

const titles: Readonly<Record<StoreName, string>> = {
  quorate: 'quorate',
  thread: 'with `thread`',
  sqlite: '`node:sqlite`',
  'tuned-sqlite': 'tuned SQLite',
  lmdb: 'plain lmdb',
};

/** Formats the median rates, each with the median of the rounds' ratios to SQLite. */
export function formatOneMember(rows: readonly OneMemberRow[]): string {
  const columns = stores.filter((store) => rows.every(({ rates }) => store in rates));
  const lines = rows.map(({ operation, keyCount, callers, rates }) => [
    `${operations[operation].title}${describeKeys(operation, keyCount)}, ${callers === 1 ? 'one caller' : `${count(callers)} callers`}`,
    ...columns.map((store) => {
      const rate = `${count(median(rates[store]!))}/s`;
      return store === 'sqlite' ? rate : `${rate} (${times(ratioToSqlite({ rates }, store))})`;
    }),
  ]);
  return markdownTable(['one member', ...columns.map((store) => titles[store])], lines);
}

export function ratioToSqlite({ rates }: Pick<OneMemberRow, 'rates'>, store: StoreName): number {
  return median(rates[store]!.map((own, round) => own / rates.sqlite![round]!));
}

function describeKeys(operation: Load['operation'], keyCount: number | undefined): string {
  if (keyCount === undefined) return '';
  if (operation.startsWith('map-')) return ` among ${count(keyCount)}`;
  if (operation !== 'get') return '';
  const outcome = keyCount <= cachedKeyCount ? ' (cache hits)' : keyCount >= uncachedKeyCount ? ' (cache misses)' : '';
  return ` of ${count(keyCount)} keys${outcome}`;
}
