/** Describes the loads and faults of the `reads` benchmark, and formats its results. */
import { count, millis, seconds, times } from '../format.ts';
import { markdownTable } from '../report.ts';
import type { Operation } from './protocol.ts';

/** Redis; this checkout by default and with `localReads`; another checkout by default. */
export const setups = ['redis', 'default', 'local', 'baseline'] as const;
export type Setup = (typeof setups)[number];

interface Load {
  readonly title: string;
  readonly operation: Operation | 'sessions';
  /** Callers per process. */
  readonly callers: number;
}

export type LoadName = `${'get' | 'mixed' | 'put'}-${1 | 30}` | 'serializable' | 'sessions';

export const loads: Readonly<Record<LoadName, Load>> = {
  'get-1': { title: '`text.get`', operation: 'get', callers: 1 },
  'get-30': { title: '`text.get`', operation: 'get', callers: 30 },
  'mixed-1': { title: '95% gets, 5% puts', operation: 'mixed', callers: 1 },
  'mixed-30': { title: '95% gets, 5% puts', operation: 'mixed', callers: 30 },
  serializable: { title: 'serializable `get`', operation: 'serializable', callers: 1 },
  sessions: { title: 'Express sessions, 5% changed', operation: 'sessions', callers: 10 },
  'put-1': { title: 'put', operation: 'put', callers: 1 },
  'put-30': { title: 'put', operation: 'put', callers: 30 },
};

export const faults = ['follower-killed', 'follower-paused', 'leader-killed', 'leader-paused'] as const;
export type Fault = (typeof faults)[number];

/** One turn of all three processes. */
export interface Sample {
  readonly perSecond: number;
  /** CPU time per operation, of the applications and the Redis server together. */
  readonly cpuMicros: number;
  /** For puts, the highest p99 of the processes. */
  readonly p99Ms: number;
}

/** Medians over the turns. Ratios are formed within each turn, because the host's speed varies. */
export interface LoadResult extends Sample {
  readonly toRedis: number | undefined;
  readonly toBaseline: number | undefined;
}

interface LoadRow {
  readonly load: LoadName;
  readonly results: Partial<Record<Setup, LoadResult>>;
}

interface FaultRow {
  readonly fault: Fault;
  /** The longest put of all trials. */
  readonly longestMs: Partial<Record<Setup, number>>;
}

export type ReadsRow = LoadRow | FaultRow;

const members = ['default', 'local'] as const;

/** Formats the table of reads and the table of what local reads cost. */
export function formatReads(rows: readonly ReadsRow[]): string {
  const reads = loadRows(rows).filter(({ load }) => loads[load].operation !== 'put');
  const readLines = reads.map(({ load, results }) => {
    const { title, callers } = loads[load];
    const cells = members.map((setup) => cell(results[setup]?.toRedis, times));
    return [title, count(callers), cell(results.redis?.perSecond, count), ...cells];
  });
  const head = ['load', 'callers per process', 'Redis (operations/s)', 'default', 'local reads'];
  const costs = markdownTable(['cost', 'default', 'local reads'], rows.flatMap(costLines));
  return `${markdownTable(head, readLines)}\n\n${costs}`;
}

/** Formats the throughput and CPU time of every setup, and the ratio to the baseline. */
export function formatDetails(rows: readonly ReadsRow[]): string {
  const lines = loadRows(rows).flatMap(({ load, results }) =>
    Object.entries(results).map(([setup, { perSecond, cpuMicros, toBaseline }]) => [
      ...[load, setup, count(perSecond)],
      ...[cpuMicros.toFixed(1), cell(toBaseline, times)],
    ]),
  );
  return markdownTable(['load', 'setup', 'operations/s', 'CPU per operation (µs)', 'ratio to the baseline'], lines);
}

function costLines(row: ReadsRow): string[][] {
  if ('fault' in row) {
    const cells = members.map((setup) => cell(row.longestMs[setup], seconds));
    return [[`longest put, ${row.fault.replace('-', ' ')}`, ...cells]];
  }
  const { operation, callers } = loads[row.load];
  if (operation !== 'put') return [];
  const cells = members.map((setup) =>
    cell(row.results[setup], ({ perSecond, p99Ms }) => `${count(perSecond)} (${millis(p99Ms)} ms)`),
  );
  return [[`puts/s (p99), ${callers === 1 ? 'one caller' : `${callers} callers`} per process`, ...cells]];
}

function loadRows(rows: readonly ReadsRow[]): LoadRow[] {
  return rows.filter((row) => 'load' in row);
}

function cell<Value>(value: Value | undefined, format: (value: Value) => string): string {
  return value === undefined ? '–' : format(value);
}
