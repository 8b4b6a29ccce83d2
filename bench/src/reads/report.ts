/** Describes the loads and faults of the `reads` benchmark, and reports its results. */
import { count, millis, seconds, times } from '../common/format.ts';
import { markdownTable, median, medianInterval, medians } from '../common/report.ts';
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

/** The turns of each setup in one load, on the same processes. */
export type Round = ReadonlyMap<Setup, readonly Sample[]>;

/** Medians over the turns. Ratios are formed within each turn, because the host's speed varies. */
interface LoadResult extends Sample {
  readonly toRedis: number | undefined;
  readonly toBaseline: number | undefined;
  /** The 95% confidence interval of `toBaseline`, if there are enough rounds. */
  readonly interval?: readonly number[] | undefined;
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

/**
 * Combines the rounds of one load. Each round contributes one ratio, because its turns share their
 * processes and are therefore not independent.
 */
export function summarize(rounds: readonly Round[]): LoadRow['results'] {
  const results: LoadRow['results'] = {};
  for (const setup of rounds[0]!.keys()) {
    const turns = rounds.flatMap((round) => round.get(setup)!);
    const toRedis = ratiosOf(rounds, setup, 'redis');
    const toBaseline = ratiosOf(rounds, setup, 'baseline');
    results[setup] = {
      ...medians(turns, ['perSecond', 'cpuMicros', 'p99Ms'])!,
      toRedis: toRedis && median(toRedis),
      toBaseline: toBaseline && median(toBaseline),
      interval: toBaseline && medianInterval(toBaseline),
    };
  }
  return results;
}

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
    Object.entries(results).map(([setup, { perSecond, cpuMicros, toBaseline, interval }]) => [
      ...[load, setup, count(perSecond)],
      ...[cpuMicros.toFixed(1), cell(toBaseline, times), interval?.map(times).join(' to ') ?? '–'],
    ]),
  );
  const head = ['load', 'setup', 'operations/s', 'CPU per operation (µs)', 'ratio to the baseline', '95% interval'];
  return markdownTable(head, lines);
}

/** Returns the median throughput ratio of each round, or undefined if `other` was not measured. */
function ratiosOf(rounds: readonly Round[], own: Setup, other: Setup): number[] | undefined {
  if (!rounds[0]!.has(other)) return undefined;
  return rounds.map((round) =>
    median(round.get(own)!.map(({ perSecond }, turn) => perSecond / round.get(other)![turn]!.perSecond)),
  );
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
