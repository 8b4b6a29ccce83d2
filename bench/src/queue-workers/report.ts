/** Describes the loads of the `queue-workers` benchmark, and reports its results. */
import { count, times } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';

export const caseNames = ['backlog', 'light', 'concurrent'] as const;
export const figureNames = ['perSecond', 'cpuMs', 'waitMs', 'watchResponses'] as const;
export const lightJobsPerSecond = 40;

/** The result of one turn. All figures except `perSecond` are per job. */
export type Figures = Record<(typeof figureNames)[number], number>;

export type Library = 'quorate' | 'BullMQ' | 'baseline';

export interface Load {
  readonly name: (typeof caseNames)[number];
  readonly workers: number;
  readonly concurrency: number;
}

/** The medians of one library's turns, and of their ratios to BullMQ's. */
interface Result extends Figures {
  readonly rateRatio: number;
  readonly cpuRatio: number;
}

export interface QueueWorkersRow {
  readonly members: number;
  readonly roundTripMs: number;
  readonly load: Load;
  readonly results: { readonly quorate: Result; readonly BullMQ: Result; readonly baseline?: Result };
}

/** Formats the results of `library`, each paired with BullMQ's. */
export function formatQueueWorkers(rows: readonly QueueWorkersRow[], library: Library = 'quorate'): string {
  const lines = rows.map(({ members, load, results }) => {
    const own = results[library]!;
    const pair = (format: (result: Result) => string): string => `${format(own)} / ${format(results.BullMQ)}`;
    const isLight = load.name === 'light';
    return [
      String(members),
      `${isLight ? `${lightJobsPerSecond} jobs/s` : 'backlog'}, ${describeWorkers(load)}`,
      isLight ? '–' : `${pair(({ perSecond }) => count(perSecond))} (${times(own.rateRatio)})`,
      `${pair(({ cpuMs }) => cpuMs.toFixed(2))} (${times(own.cpuRatio)})`,
      isLight ? pair(({ waitMs }) => waitMs.toFixed(1)) : '–',
      own.watchResponses.toFixed(1),
    ];
  });
  const head = ['members', 'load', 'jobs/s', 'CPU per job (ms)', 'mean wait (ms)', 'watch responses per job'];
  return markdownTable(head, lines);
}

function describeWorkers({ workers, concurrency }: Load): string {
  const who = workers === 1 ? 'one worker' : `${count(workers)} workers`;
  return concurrency === 1 ? who : `${who} with a concurrency of ${concurrency}`;
}
