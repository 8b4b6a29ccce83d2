/** The rows of the sweep that the documentation publishes, and their tables. */
import { count, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';
import type { Selection } from './plan.ts';
import { rateRatio, type SweepRow } from './report.ts';
import type { Setup } from './suite.ts';

/** The size of the store for writes, hot gets and some of the lists. */
export const smallKeyCount = 100_000;
/** With this many keys, hardly any get repeats a recent one. */
export const largeKeyCount = 1_000_000;

type Line = readonly [title: string, rowName: string, keyCount: number];

const textLines: readonly Line[] = [
  ['hot get, one caller', 'text.get, 10,000 hot keys', smallKeyCount],
  ['hot get, 100 callers', 'text.get, 10,000 hot keys, 100 callers', smallKeyCount],
  ['get, one caller', 'text.get, any key', largeKeyCount],
  ['get, 100 callers', 'text.get, any key, 100 callers', largeKeyCount],
  ['put, one caller', 'text.put', smallKeyCount],
  ['put, 100 callers', 'text.put, 100 callers', smallKeyCount],
];

const jsonLines: readonly Line[] = [
  ['`get`', 'get, any key', largeKeyCount],
  ['`getMany` of 100 keys', 'getMany 100', largeKeyCount],
  ['`map` of 10 keys, small store', 'map 10', smallKeyCount],
  ['`map` of 10,000 keys, small store', 'map 10,000', smallKeyCount],
  ['`map` of 10 keys, large store', 'map 10', largeKeyCount],
  ['`map` of 10,000 keys, large store', 'map 10,000', largeKeyCount],
  ['`put` with `ttl`', 'put with ttl', smallKeyCount],
  ['`update`', 'update', smallKeyCount],
  ['`atomically` on two keys', 'atomically, two keys', smallKeyCount],
  ['`putAll` of 1,000 keys', 'putAll 1,000 existing keys', smallKeyCount],
];

/** The count is that of the records, each of which has three keys. */
const collectionLines: readonly Line[] = [
  ['`find` by a unique field', 'find by a unique field', smallKeyCount],
  ['page of 20', 'page of 20', smallKeyCount],
  ['insert, 32 callers', 'insert, 32 callers', smallKeyCount],
];

const columns = new Map<Setup, string>([
  ['owner', 'owner'],
  ['thread', 'with `thread`'],
  ['second', 'second process'],
  ['sqlite', '`node:sqlite`'],
  ['tuned-sqlite', 'tuned SQLite'],
  ['lmdb', 'plain lmdb'],
]);

export const publishedSelections: readonly Selection[] = [
  ...selectionsOf('embedded', [...textLines, ...jsonLines], [...columns.keys()]),
  ...selectionsOf('collection', collectionLines, ['owner', 'second']),
];

export const formatTextCalls = (rows: readonly SweepRow[]): string => formatLines(textLines, rows);
export const formatJsonCalls = (rows: readonly SweepRow[]): string => formatLines(jsonLines, rows);
export const formatCollectionCalls = (rows: readonly SweepRow[]): string => formatLines(collectionLines, rows);

/** Returns undefined if the row was not measured in that setup. */
export function ratioToSqlite(
  rows: readonly SweepRow[],
  name: string,
  keyCount: number,
  setup: Setup,
): number | undefined {
  const results = resultsOf(rows, name, keyCount);
  return results[setup] && rateRatio(results[setup], results.sqlite!);
}

function selectionsOf(suite: string, lines: readonly Line[], setups: readonly Setup[]): Selection[] {
  return [smallKeyCount, largeKeyCount].map((keyCount) => ({
    keyCount,
    setups,
    includes: (title) => lines.some(([, name, size]) => size === keyCount && title === `${suite}: ${name}`),
  }));
}

/** Formats the median rates, each with its ratio to SQLite. */
function formatLines(lines: readonly Line[], rows: readonly SweepRow[]): string {
  const measured = lines.map(([title, name, keyCount]) => ({ title, results: resultsOf(rows, name, keyCount) }));
  const shown = [...columns].filter(([setup]) => measured.some(({ results }) => setup in results));
  const cells = measured.map(({ title, results }) => [
    title,
    ...shown.map(([setup]) => {
      const own = results[setup];
      if (own === undefined) return '–';
      const rate = `${count(median(own.rates))}/s`;
      return setup === 'sqlite' ? rate : `${rate} (${times(rateRatio(own, results.sqlite!))})`;
    }),
  ]);
  return markdownTable(['call', ...shown.map(([, title]) => title)], cells);
}

/** The published rows of both suites have distinct names. */
function resultsOf(rows: readonly SweepRow[], name: string, keyCount: number): SweepRow['results'] {
  return rows.find((row) => row.name === name && row.keyCount === keyCount)?.results ?? {};
}
