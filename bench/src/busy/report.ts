/** Reports the results of the `busy` benchmark. */
import { count, megabytes, millis, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';

export const setups = ['redis', 'default', 'thread', 'local'] as const;
export type Setup = (typeof setups)[number];

export type Measure =
  | `${'idle' | 'busy'}${'Put' | 'Get' | 'WrittenGet'}Ms`
  | `${'blocked' | 'fullPool'}${'PutMs' | 'Elections'}`
  | `${'put' | 'get'}${'sPerSecond' | 'CpuMicros'}`
  | `${'started' | 'loaded'}Bytes`
  | 'startupMs';

/** The value of each turn, by measure and setup. */
export type Samples = Partial<Record<Measure, Partial<Record<Setup, readonly number[]>>>>;

export interface BusyRow {
  /** Duration of each of the applications' synchronous tasks. */
  readonly taskMs: number;
  /** How long the leader's application blocks. */
  readonly blockMs: number;
  readonly samples: Samples;
}

type Cell = (setup: Setup) => string | undefined;
type Line = readonly [title: string, cell: Cell];

const titles: Readonly<Record<Setup, string>> = {
  redis: 'Redis',
  default: 'default',
  thread: '`thread`',
  local: '`thread` and `localReads`',
};
const writtenKeyTitle = 'the same for a key that is being written';

/** Formats the table of busy applications and the table of what `thread` costs. */
export function formatBusy({ samples, taskMs, blockMs }: BusyRow): string {
  const busy = tableOf('busy application', [
    [`mean put latency, ${taskMs} ms tasks`, medianOf(samples.busyPutMs, inMs, 'redis')],
    [`mean get latency, ${taskMs} ms tasks`, medianOf(samples.busyGetMs, inMs, 'redis')],
    [writtenKeyTitle, medianOf(samples.busyWrittenGetMs, inMs, 'redis')],
    [`longest put while the leader's application blocks for ${blockMs / 1_000} s`, stallOf(samples, 'blocked')],
    ["the same while libuv's pool is full in all processes", stallOf(samples, 'fullPool')],
  ]);
  const costs = tableOf('idle application', [
    ['mean put latency', medianOf(samples.idlePutMs, inMs, 'redis')],
    ['mean get latency', medianOf(samples.idleGetMs, inMs, 'redis')],
    [writtenKeyTitle, medianOf(samples.idleWrittenGetMs, inMs, 'redis')],
    ['puts/s, 100 callers', medianOf(samples.putsPerSecond, count, 'default')],
    ['gets/s, 100 callers', medianOf(samples.getsPerSecond, count, 'default')],
    ['CPU per put in all processes (µs)', medianOf(samples.putCpuMicros, count)],
    ['CPU per get in all processes (µs)', medianOf(samples.getCpuMicros, count)],
    ['RSS of an application after these loads (MB)', medianOf(samples.loadedBytes, megabytes)],
    ['RSS with a new standalone member (MB)', medianOf(samples.startedBytes, megabytes)],
    ['time to import and open that member', medianOf(samples.startupMs, inMs)],
  ]);
  return `${busy}\n\n${costs}`;
}

/** Shows the median of the turns, and the median of their ratios to `base`. */
function medianOf(turns: Samples[Measure], format: (value: number) => string, base?: Setup): Cell {
  return (setup) => {
    const own = turns?.[setup];
    if (own === undefined) return undefined;
    const other = base === undefined || base === setup ? undefined : turns?.[base];
    const ratio = other === undefined ? '' : ` (${times(median(own.map((value, turn) => value / other[turn]!)))})`;
    return format(median(own)) + ratio;
  };
}

function stallOf(samples: Samples, kind: 'blocked' | 'fullPool'): Cell {
  return (setup) => {
    const longest = samples[`${kind}PutMs`]?.[setup];
    if (longest === undefined) return undefined;
    const hasElection = samples[`${kind}Elections`]![setup]!.some((elections) => elections > 0);
    const outcome = setup === 'redis' ? '' : `, ${hasElection ? 'election' : 'no election'}`;
    return inMs(Math.max(...longest)) + outcome;
  };
}

function inMs(ms: number): string {
  return `${millis(ms)} ms`;
}

/** Omits the rows and the setups that were not measured. */
function tableOf(title: string, rows: readonly Line[]): string {
  const columns = setups.filter((setup) => rows.some(([, cell]) => cell(setup) !== undefined));
  const lines = rows
    .filter(([, cell]) => columns.some((setup) => cell(setup) !== undefined))
    .map(([name, cell]) => [name, ...columns.map((setup) => cell(setup) ?? '–')]);
  return markdownTable([title, ...columns.map((setup) => titles[setup])], lines);
}
