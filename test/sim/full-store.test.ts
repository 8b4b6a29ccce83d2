/**
 * Simulates clusters whose history repeatedly fills the store, under crashes, pauses and
 * partitions. SIM_SEED replays one seed.
 */
import { full, runSeed, type SeedReport } from '@quorate/sim';
import { expect, test } from 'vitest';
import { tally } from '../support/tally.ts';

const only = process.env['SIM_SEED'];
const first = Number(only ?? process.env['SIM_FIRST'] ?? 1);
const count = only === undefined ? Number(process.env['SIM_FULL_SEEDS'] ?? 25) : 1;

test(`${count} clusters that are full of history compact to accept writes, despite faults`, async () => {
  const reports: SeedReport[] = [];
  for (let seed = first; seed < first + count; seed++) reports.push(await runSeed({ seed, scenario: full }));
  const sum = (read: (report: SeedReport) => number): number => reports.reduce((all, one) => all + read(one), 0);
  const [ok, refused, compacted] = [sum((r) => r.okCount), sum((r) => r.noSpaceCount), sum((r) => r.compactRevision)];
  tally({ clusters: count, 'calls answered': ok, 'refused for lack of space': refused });
  expect(compacted).toBeGreaterThan(100 * count);
  // Without a quorum, no compaction is possible.
  expect(refused).toBeLessThan(ok / 10);
});
