/** The report of `restarts`: members that were killed and started again. */
import { seconds } from './format.ts';
import { groupBy, markdownTable, median } from './report.ts';
import type { Kind } from './servers.ts';

export interface Restart {
  readonly kind: Kind;
  readonly victim: 'leader' | 'follower';
  /** From the start of the process until it is healthy. */
  readonly healthyMs: number;
  /** The longest time without an acknowledged write meanwhile. */
  readonly longestGapMs: number;
}

export function formatRestarts(restarts: readonly Restart[]): string {
  const spread = (times: readonly number[]): string => `${seconds(median(times))} (${seconds(Math.max(...times))})`;
  const lines = [...groupBy(restarts, ({ kind, victim }) => `${kind} ${victim}`).values()].map((group) => [
    group[0].kind,
    group[0].victim,
    spread(group.map(({ healthyMs }) => healthyMs)),
    spread(group.map(({ longestGapMs }) => longestGapMs)),
  ]);
  return markdownTable(
    ['server', 'killed', 'time to healthy, median (max)', 'write outage, median (max)'],
    lines,
  );
}
