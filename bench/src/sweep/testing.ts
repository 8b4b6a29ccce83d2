/** Builds results of the sweep for tests. */
import type { SweepRow } from './report.ts';
import type { Setup } from './suite.ts';

/** Returns an embedded row of one round, in which SQLite makes 100 calls per second. */
export function sweepRow(name: string, keyCount: number, rates: Partial<Record<Setup, number>>): SweepRow {
  const results = Object.entries({ sqlite: 100, ...rates }).map(([setup, rate]) => [
    setup,
    { rates: [rate], cpuMicros: 1 },
  ]);
  return { suite: 'embedded', name, keyCount, peer: 'sqlite', results: Object.fromEntries(results), baseline: {} };
}
