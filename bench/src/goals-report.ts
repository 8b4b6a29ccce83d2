/** The loads of `npm run bench -- goals`, their goals relative to etcd, and the result table. */
import { count, times } from './format.ts';
import { markdownTable } from './report.ts';
import type { Load } from './side-by-side.ts';

export interface Goal {
  readonly name: string;
  readonly title: string;
  /** Goals that share a load object are measured in the same turns. */
  readonly load: Load;
  readonly isCold?: boolean;
  readonly unit: 'operations/s' | 'events/s' | 'MB';
  /** The ratio to etcd: an upper bound for memory and a lower bound otherwise. */
  readonly ratio?: number;
}

/** The measured values of one goal, in its unit. */
export interface GoalRow {
  readonly name: string;
  readonly kvd: number;
  readonly etcd: number;
}

const put: Load = { operation: 'put', callers: 1, over: 'leader', valueBytes: 256, watchers: 0 };
const forwardedPut: Load = { ...put, over: 'follower' };
const concurrentPuts: Load = { ...put, callers: 100 };
const unit = 'operations/s';

export const goals: readonly Goal[] = [
  { name: 'put-leader', title: 'sequential put at the leader', load: put, unit, ratio: 1.25 },
  { name: 'put-follower', title: 'sequential put at a follower', load: forwardedPut, unit, ratio: 1.25 },
  { name: 'cold-leader', title: 'at the leader, first 2 s', load: put, isCold: true, unit, ratio: 0.8 },
  { name: 'cold-follower', title: 'at a follower, first 2 s', load: forwardedPut, isCold: true, unit, ratio: 0.8 },
  {
    name: 'watch',
    title: 'put until its watch event',
    load: { ...put, operation: 'watch', watchers: 1 },
    unit,
    ratio: 1.25,
  },
  {
    name: 'stm-lock',
    title: 'STM under a client-side lock, 10 callers',
    load: { ...put, operation: 'stm-lock', callers: 10 },
    unit,
    ratio: 1.25,
  },
  {
    name: 'fan-out',
    title: 'events to 1,000 watchers',
    load: { ...put, operation: 'watch', callers: 100, watchers: 1_000 },
    unit: 'events/s',
    ratio: 1.25,
  },
  { name: 'put-100', title: 'put, 100 callers', load: concurrentPuts, unit, ratio: 2 },
  { name: 'memory', title: 'RSS per member under that load', load: concurrentPuts, unit: 'MB', ratio: 1.5 },
  {
    name: 'compare-and-put',
    title: 'compare-and-put on 100,000 keys, 100 callers',
    load: { ...concurrentPuts, operation: 'compare-and-put' },
    unit,
  },
];

export function formatGoals(rows: readonly GoalRow[]): string {
  const lines = goals.flatMap(({ name, title, unit, ratio }) => {
    const row = rows.find((each) => each.name === name);
    if (row === undefined) return [];
    const measured = row.kvd / row.etcd;
    const isUpperBound = unit === 'MB';
    const isMissed = ratio !== undefined && (isUpperBound ? measured > ratio : measured < ratio);
    const goal = ratio === undefined ? '–' : `${isUpperBound ? '≤' : '≥'} ${ratio}×`;
    return [
      [title, `${count(row.kvd)} / ${count(row.etcd)} ${unit}`, goal, times(measured) + (isMissed ? ', missed' : '')],
    ];
  });
  return markdownTable(['load', 'quorate / etcd', 'goal', 'measured'], lines);
}
