/** Reports the results of the `busy` benchmark. */
import { count, megabytes, millis, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';

export const setups = ['redis', 'default', 'thread'] as const;
export type Setup = (typeof setups)[number];

export type Measure =
  | `${'idle' | 'busy'}${'Put' | 'Get'}Ms`
  | `${'blocked' | 'fullPool'}${'PutMs' | 'Elections'}`
  | `${'put' | 'get'}${'sPerSecond' | 'CpuMicros'}`
  | `${'started' | 'loaded'}Bytes`
  | 'startupMs';

/** The value of each turn, by measure and setup. */
export type Samples = Partial<Record<Measure, Partial<Record<Setup, readonly number[]>>>>;

type Cell = (setup: Setup) => string | undefined;

/** Formats the table of busy applications and the table of what `thread` costs. */
export function formatBusy(samples: Samples, { taskMs, blockMs }: Record<'taskMs' | 'blockMs', number>): string {
  /** Shows the median of the turns, and the median of their ratios to `base`. */
  const medianOf =
    (measure: Measure, format: (value: number) => string, base?: Setup): Cell =>
    (setup) => {
      const own = samples[measure]?.[setup];
      if (own === undefined) return undefined;
      const other = base === undefined || base === setup ? undefined : samples[measure]?.[base];
      const ratio = other === undefined ? '' : ` (${times(median(own.map((value, turn) => value / other[turn]!)))})`;
      return format(median(own)) + ratio;
    };
  const stallOf =
    (kind: 'blocked' | 'fullPool'): Cell =>
    (setup) => {
      const longest = samples[`${kind}PutMs`]?.[setup];
      if (longest === undefined) return undefined;
      const hasElection = samples[`${kind}Elections`]![setup]!.some((elections) => elections > 0);
      const outcome = setup === 'redis' ? '' : `, ${hasElection ? 'election' : 'no election'}`;
      return inMs(Math.max(...longest)) + outcome;
    };
  const busy = tableOf('busy application', [
    [`mean put latency, ${taskMs} ms tasks`, medianOf('busyPutMs', inMs, 'redis')],
    [`mean get latency, ${taskMs} ms tasks`, medianOf('busyGetMs', inMs, 'redis')],
    [`longest put while the leader's application blocks for ${blockMs / 1_000} s`, stallOf('blocked')],
    ["the same while libuv's pool is full in all processes", stallOf('fullPool')],
  ]);
  const costs = tableOf('idle application', [
    ['mean put latency', medianOf('idlePutMs', inMs, 'redis')],
    ['mean get latency', medianOf('idleGetMs', inMs, 'redis')],
    ['puts/s, 100 callers', medianOf('putsPerSecond', count, 'default')],
    ['gets/s, 100 callers', medianOf('getsPerSecond', count, 'default')],
    ['CPU per put in all processes (µs)', medianOf('putCpuMicros', count)],
    ['CPU per get in all processes (µs)', medianOf('getCpuMicros', count)],
    ['RSS of an application after these loads (MB)', medianOf('loadedBytes', megabytes)],
    ['RSS with a new standalone member (MB)', medianOf('startedBytes', megabytes)],
    ['time to import and open that member', medianOf('startupMs', inMs)],
  ]);
  return `${busy}\n\n${costs}`;
}

function inMs(ms: number): string {
  return `${millis(ms)} ms`;
}

function tableOf(title: string, rows: readonly (readonly [string, Cell])[]): string {
  const lines = rows.map(([name, cell]) => [name, ...setups.map((setup) => cell(setup) ?? '–')]);
  return markdownTable([title, 'Redis', 'default', '`thread`'], lines);
}
