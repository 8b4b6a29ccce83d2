/** Runs more simulator seeds, and checks that together they exercise everything that they should. */
import { crashPointNames } from '@quorate/base';
import { runSeed, type SeedReport } from '@quorate/sim';
import { expect, test } from 'vitest';

const faults = [
  'crash',
  'power-failure',
  'outage',
  'crash-point',
  'restart',
  'pause',
  'clock-drift',
  'clock-jump',
].concat(
  ['partition', 'one-way-partition', 'partial-partition', 'slow-link', 'packet-loss'],
  ['slow-disk', 'stalled-disk', 'full-disk', 'failed-sync', 'compact', 'defragment', 'move-leader'],
  ['corrupt-log', 'corrupt-store', 'lost-directory', 'swapped-directories'],
);
const tallies = ['successful requests', 'transactions', 'pages read', 'watch events', 'leases granted'].concat([
  'permission checks',
  'snapshots installed',
  'members added',
  'members removed',
  'disks lost',
  'seats given up',
]);

test('200 more seeds inject every fault, reach every crash point and exercise every workload', async () => {
  // Rare workloads get extra seeds, so that adding a workload cannot crowd them out.
  const rare = ['corruption', 'membership', 'discovery', 'quota', 'corruption', 'auth', 'long-leases', 'fleet'];
  const reports: SeedReport[] = [];
  for (let i = 0; i < 200; i++) reports.push(await runSeed({ seed: 1_000 + i, workload: rare[i % 12] }));

  const missing = (names: readonly string[], part: 'faults' | 'hits' | 'tallies'): string[] =>
    names.filter((name) => reports.every((report) => (report[part].get(name) ?? 0) === 0));
  expect([...missing(faults, 'faults'), ...missing(crashPointNames, 'hits'), ...missing(tallies, 'tallies')]).toEqual(
    [],
  );
});
