/** Words the summary with which `npm run sim` ends. */
import { parseTarget, type Target, type Weights } from './cpu-shares.ts';

export interface SearchTotals {
  readonly seeds: number;
  readonly cpuSeconds: number;
  /** The replay command of each seed that failed. */
  readonly replays: readonly string[];
  /** The number of "sometimes" assertions that the run should have reached, but did not. */
  readonly unreachedCount: number;
  /** Counts by type. Like `virtualSeconds`, they cover only the seeds that passed. */
  readonly faults: ReadonlyMap<string, number>;
  readonly virtualSeconds: number;
}

const namesShownMax = 5;

export function describeSearch({
  seeds,
  cpuSeconds,
  replays,
  unreachedCount,
  faults,
  virtualSeconds,
}: SearchTotals): string {
  const passedCount = seeds - replays.length;
  const lines = [
    `Ran ${countOf(seeds, 'seed')} in ${cpuSeconds.toFixed(1)} s of CPU time: ${passedCount} passed, ${replays.length} failed.`,
  ];
  const types = [...faults].sort(([, a], [, b]) => b - a);
  const total = types.reduce((sum, [, count]) => sum + count, 0);
  if (passedCount > 0)
    lines.push(
      `The passing seeds injected ${countOf(total, 'scheduled fault')} in ${countOf(virtualSeconds, 'simulated second')}.`,
    );
  const frequent = types.slice(0, namesShownMax).map(([name, count]) => `${name} (${count})`);
  if (total > 0) lines.push(`Most frequent faults: ${frequent.join(', ')}.`);
  if (unreachedCount > 0)
    lines.push(`The run failed, because it never reached ${countOf(unreachedCount, '"sometimes" assertion')}.`);
  return [...lines, ...replays.map((command) => `Replay a failure with: ${command}`)].join('\n');
}

/**
 * Returns a notice if a `--changed` search ended during its survey, which gives every workload one
 * seed. `weights` are the shares that the survey has measured so far.
 */
export function undirectedNotice(
  seeds: number,
  targets: readonly Target[],
  weights: Weights,
  limit: 'cpu-seconds' | 'seeds',
): string | undefined {
  const workloadCount = workloadsOf(targets).length;
  if (seeds > workloadCount || workloadCount === 1) return undefined;
  const heaviest = targets.filter((target) => target in weights).sort((a, b) => weights[b]! - weights[a]!);
  const candidates = workloadsOf(heaviest).slice(0, namesShownMax);
  return [
    `--changed ran out of ${limit === 'seeds' ? 'seeds' : 'time'} before directing its search: it had only surveyed ${seeds} of ${workloadCount} workloads, with one seed each.`,
    `Raise --${limit}, or name a workload with --workload.`,
    ...(candidates.length === 0 ? [] : [`Workloads that execute the changed files include: ${candidates.join(', ')}.`]),
  ].join('\n');
}

function countOf(count: number, noun: string): string {
  return `${count.toLocaleString('en-US')} ${noun}${count === 1 ? '' : 's'}`;
}

function workloadsOf(targets: readonly Target[]): string[] {
  return [...new Set(targets.map((target) => parseTarget(target).workload))];
}
