/** Formats the results of the `recipes` benchmark. */
import { count, times } from './format.ts';
import { markdownTable } from './report.ts';
import type { Rate } from './services-report.ts';

export type Workload = 'locks' | 'contended-lock' | 'one-lock' | 'one-put' | 'limiter' | 'jobs';

/** quorate, or Redis with that `appendfsync` policy. */
export type Store = 'quorate' | 'everysec' | 'always';

/** The median rates of one workload. */
export interface RecipesRow {
  readonly workload: Workload;
  readonly rates: Readonly<Record<Store, Rate>>;
}

const descriptions: Readonly<Record<Workload, readonly [title: string, goal: string]>> = {
  locks: ['`withLock`, 100 callers, different names', '≥ 0.4×'],
  'contended-lock': ['`withLock`, 20 callers in one process, one name', '≥ 0.1×'],
  'one-lock': ['`withLock`, one caller', '≤ 2.5 puts'],
  'one-put': ['put, one caller', '–'],
  limiter: ['rate limiter, 100 callers, 10,000 keys', '≥ 0.4×'],
  jobs: ['jobs added and handled, 100 at a time', '≥ 1×'],
};

export const workloads = Object.keys(descriptions) as readonly Workload[];

/** Formats throughput in operations/s, with each goal and the measured value in the goal's unit. */
export function formatRecipes(rows: readonly RecipesRow[]): string {
  const put = rows.find(({ workload }) => workload === 'one-put')?.rates.quorate;
  const lines = rows.map(({ workload, rates: { quorate, everysec, always } }) => {
    const [title, goal] = descriptions[workload];
    const measured =
      workload === 'one-lock' && put !== undefined
        ? `${(put.perSecond / quorate.perSecond).toFixed(1)} puts`
        : times(quorate.perSecond / everysec.perSecond);
    const perSecond = [quorate, everysec, always].map((rate) => count(rate.perSecond));
    return [title, ...perSecond, goal, measured, times(quorate.perSecond / always.perSecond)];
  });
  const head = ['operations/s', 'quorate', 'Redis `everysec`', 'Redis `always`', 'goal', 'measured', 'vs. `always`'];
  return markdownTable(head, lines);
}
