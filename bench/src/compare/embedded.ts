/** Measures the embedded members of several builds. Each round starts new processes, which alternate in short turns. */
import { rmSync } from 'node:fs';
import { Caller } from '../one-member/caller.ts';
import type { CallerOptions } from '../one-member/caller-process.ts';
import { type Operation, operations, warmUpCallers } from '../one-member/operations.ts';
import type { Load } from '../one-member/report.ts';
import type { Comparison, Result } from './report.ts';

export interface Settings {
  readonly callerCounts: readonly number[];
  readonly rounds: number;
  /** Measured time per build, load and round. */
  readonly durationMs: number;
  readonly warmUpMs: number;
}

const turnMs = 100;

/** Returns one comparison for each number of callers. */
export async function compareEmbedded(
  setups: readonly CallerOptions[],
  operation: Operation,
  settings: Settings,
): Promise<Comparison[]> {
  const { valueBytes } = setups[0]!;
  const comparisons = settings.callerCounts.map((callers) => ({
    load: { operation, callers, valueBytes },
    results: setups.map((): Result[] => []),
  }));
  const isWrite = operations[operation].isComplete === undefined;
  for (let round = 0; round < settings.rounds; round++) {
    // Reads leave the data unchanged, so their later rounds reopen it instead of loading it again.
    if (isWrite || round === 0) for (const { dataDir } of setups) rmSync(dataDir, { recursive: true, force: true });
    const builds = setups.map((setup) => new Caller(setup));
    try {
      for (const build of builds)
        await build.run({ operation, callers: warmUpCallers(operation), durationMs: settings.warmUpMs });
      for (const { load, results } of comparisons)
        for (const [at, result] of (await measure(builds, load, settings)).entries()) results[at]!.push(result);
    } finally {
      await Promise.all(builds.map((build) => build.kill()));
    }
  }
  return comparisons;
}

async function measure(builds: readonly Caller[], load: Load, { durationMs, warmUpMs }: Settings): Promise<Result[]> {
  for (const build of builds) await build.run({ ...load, durationMs: warmUpMs / 4 });
  const totals = builds.map((build) => ({ build, calls: 0, elapsedMs: 0, cpuMicros: 0 }));
  const order = [...totals];
  for (let turn = 0; turn * turnMs < durationMs; turn++) {
    for (const total of order) {
      const result = await total.build.run({ ...load, durationMs: turnMs });
      for (const field of ['calls', 'elapsedMs', 'cpuMicros'] as const) total[field] += result[field];
    }
    order.reverse();
  }
  return totals.map(({ calls, elapsedMs, cpuMicros }) => ({
    perSecond: (1_000 * calls) / elapsedMs,
    cpuMicrosPerOperation: cpuMicros / calls,
  }));
}
