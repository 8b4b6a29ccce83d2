/** Aggregates the results of each scenario from the output of its test runs. */

/** Counters and lists of durations, keyed by what they measure. */
export interface Tally {
  readonly counts: Record<string, number>;
  readonly times: Record<string, number[]>;
}

export interface ScenarioResult extends Tally {
  readonly name: string;
  readonly detects: string;
  runs: number;
  /** The command that reproduces each failed run. */
  readonly failures: string[];
  seconds: number;
}

export interface FaultInjectionRun {
  /** Date of the run, such as `2026-12-22`. */
  readonly day: string;
  readonly machine: string;
  readonly version: string;
  readonly commit: string;
  readonly seed: number;
  readonly minutes: number;
  readonly scenarios: readonly ScenarioResult[];
}

const marked = /^(?:.*\s)?tally (\{.*\})$/gm;

/** Matches the number of tests that were skipped, usually because a program is not installed. */
const skipped = /(\d+) skipped$/m;

/** Adds the counters and durations that tests printed to `output` with `tally()`. */
export function addTallies({ counts, times }: Tally, output: string): void {
  const skippedCount = Number(skipped.exec(output)?.[1] ?? 0);
  if (skippedCount > 0) counts['tests skipped'] = (counts['tests skipped'] ?? 0) + skippedCount;
  for (const [, json] of output.matchAll(marked)) {
    for (const [name, value] of Object.entries(JSON.parse(json!) as Record<string, number | number[]>)) {
      if (typeof value === 'number') counts[name] = (counts[name] ?? 0) + value;
      else times[name] = [...(times[name] ?? []), ...value];
    }
  }
}
