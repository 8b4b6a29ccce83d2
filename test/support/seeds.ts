/**
 * Simulates one cluster per seed on virtual time, each with at least 30 faults. The seeds are
 * sharded across test files so that they run in parallel. `SIM_SEED` runs a single seed,
 * `SIM_SEEDS` sets the total (default 200), and `SIM_FIRST` sets the first seed.
 */
import { crashPointNames } from '@quorate/base';
import { runSeed, type SeedReport } from '@quorate/sim';
import { afterAll, describe, expect, test } from 'vitest';
import { tally } from './tally.ts';

const one = process.env['SIM_SEED'];
const first = one === undefined ? Number(process.env['SIM_FIRST'] ?? 1) : Number(one);
const count = one === undefined ? Number(process.env['SIM_SEEDS'] ?? 200) : 1;
const groupSize = 50;

/** Minimum number of seeds in a shard for it to be expected to hit every crash point. */
const coverageSeeds = 100;

/** Declares the tests for shard `share` (zero-based) of `shares`. */
export function describeSeeds(share: number, shares: number): void {
  const from = first + Math.ceil((count * share) / shares);
  const to = first + Math.ceil((count * (share + 1)) / shares);
  const reports: SeedReport[] = [];
  if (to === from) {
    test.skip('this shard has no seeds', () => {});
    return;
  }

  const total = (read: (report: SeedReport) => number): number =>
    reports.reduce((sum, report) => sum + read(report), 0);
  afterAll(() => {
    const faults = total((report) => report.faultCount);
    tally({ clusters: reports.length, faults, 'calls answered': total((report) => report.okCount) });
  });

  describe('no fault loses, duplicates or reorders acknowledged writes', () => {
    for (let start = from; start < to; start += groupSize) {
      const end = Math.min(start + groupSize, to);
      test(`seeds ${start} to ${end - 1}`, async () => {
        for (let seed = start; seed < end; seed++) {
          const report = await runSeed({ seed });
          expect(report.faultCount).toBeGreaterThanOrEqual(30);
          reports.push(report);
        }
      });
    }

    if (to - from < coverageSeeds) return;

    test('the seeds together hit every crash point, crash members and serve clients', () => {
      const hits = new Set(reports.flatMap((report) => [...report.hits.keys()]));
      expect(crashPointNames.filter((name) => !hits.has(name))).toEqual([]);
      expect(total((report) => report.crashCount)).toBeGreaterThan(reports.length * 4);
      expect(total((report) => report.okCount)).toBeGreaterThan(reports.length * 100);
    });
  });

  if (share > 0) return;

  describe('a simulation is a function of its seed', () => {
    test('the same seed produces an identical trace', async () => {
      for (const seed of [from, from + 1, from + 2]) {
        const [a, b] = [await runSeed({ seed }), await runSeed({ seed })];
        expect(b.digest).toBe(a.digest);
        expect(b.operationCount).toBe(a.operationCount);
      }
    });
  });
}
