/** What the runs of a part have come to, read from their output. */

/** Numbers by what they count, and lists of times by what took them. */
export interface Tally {
  readonly counts: Record<string, number>;
  readonly times: Record<string, number[]>;
}

export interface ScenarioResult extends Tally {
  readonly name: string;
  readonly detects: string;
  runs: number;
  /** Runs that found something, each with the command that repeats it. */
  readonly failures: string[];
  seconds: number;
}

export interface FaultInjectionRun {
  /** A day, as `2026-12-22`. */
  readonly day: string;
  readonly machine: string;
  readonly version: string;
  readonly commit: string;
  readonly seed: number;
  readonly minutes: number;
  readonly scenarios: readonly ScenarioResult[];
}

const marked = /^(?:.*\s)?tally (\{.*\})$/gm;

/** Tests that lack a program on this machine are named in the output, and counted here. */
const skipped = /(\d+) skipped$/m;

/** Adds what `output` tells (test/support/tally.ts). */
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
