/**
 * Simulates members that lag until they need a snapshot, with faults during the transfer. SIM_SEED
 * replays one seed.
 */
import { crashPointNames } from '@quorate/base';
import { lagging, runSeed, type SeedReport } from '@quorate/sim';
import { expect, test } from 'vitest';
import { tally } from '../support/tally.ts';

const only = process.env['SIM_SEED'];
const first = Number(only ?? process.env['SIM_FIRST'] ?? 1);
const { SIM_LAGGING_SEEDS, SIM_S4_SEEDS = 100 } = process.env;
const count = only === undefined ? Number(SIM_LAGGING_SEEDS ?? SIM_S4_SEEDS) : 1;

test(`${count} clusters catch up lagging members through snapshots, despite faults`, async () => {
  const reports: SeedReport[] = [];
  for (let seed = first; seed < first + count; seed++) reports.push(await runSeed({ seed, scenario: lagging }));
  const hits = (name: string): number =>
    reports.reduce((sum, report) => sum + (report.hits.get(name as never) ?? 0), 0);
  const installed = hits('snapshotAfterSwap');
  tally({ clusters: count, 'snapshots installed': installed });
  if (count < 50) return;
  expect(installed).toBeGreaterThan(count);
  for (const name of crashPointNames.filter((one) => one.startsWith('snapshot')))
    expect(hits(name), name).toBeGreaterThan(0);
  // An unlucky cluster may serve very few calls, but most serve hundreds.
  expect(reports.every((report) => report.okCount > 20)).toBe(true);
  expect(reports.filter((report) => report.okCount > 100).length).toBeGreaterThan(0.9 * count);
});
