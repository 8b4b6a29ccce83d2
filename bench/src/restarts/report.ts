/** Formats the results of the `restarts` benchmark. */
import { seconds } from '../common/format.ts';
import { groupBy, markdownTable, median } from '../common/report.ts';
import type { Kind } from '../servers/programs.ts';

export interface Restart {
  readonly kind: Kind;
  readonly victim: 'leader' | 'follower';
  /** Time from process start until the member is healthy. */
  readonly healthyMs: number;
  /** Longest interval without an acknowledged write during the restart. */
  readonly longestGapMs: number;
}

export function formatRestarts(restarts: readonly Restart[]): string {
  const spread = (times: readonly number[]): string => `${seconds(median(times))} (${seconds(Math.max(...times))})`;
  const lines = [...groupBy(restarts, ({ kind, victim }) => `${kind} ${victim}`).values()].map((group) => [
    group[0].kind === 'kvd' ? 'quorate' : 'etcd',
    group[0].victim,
    spread(group.map(({ healthyMs }) => healthyMs)),
    spread(group.map(({ longestGapMs }) => longestGapMs)),
  ]);
  return markdownTable(['server', 'killed', 'time to healthy, median (max)', 'write outage, median (max)'], lines);
}
