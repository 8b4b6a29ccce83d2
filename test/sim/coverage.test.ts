/** Runs more simulator seeds until together they have exercised everything that they should. */
import { crashPointNames } from '@quorate/base';
import { drawSettings, runSeed } from '@quorate/sim';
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
  ['clogged-links', 'lagging-failover', 'returning-leader', 'untimely-commit', 'dropped-links'],
  ['overtaken-leader', 'lagging-follower', 'isolated-leader', 'interrupted-sync'],
  ['corrupt-log', 'corrupt-store', 'lost-directory', 'swapped-directories'],
  ['message-reset', 'message-stall'],
  ['no-space', 'exit-without-space', 'outage-after-no-space'],
);
const tallies = ['successful requests', 'transactions', 'pages read', 'watch events', 'leases granted'].concat([
  'permission checks',
  'snapshots installed',
  'members added',
  'members removed',
  'deduplicated results',
  'disks lost',
  'seats given up',
  'local reads',
]);

/** Far more than coverage needs, because every change to the simulator reshuffles the seeds. */
const seedsMax = 1_000;

test('seeds inject every fault, reach every crash point and exercise every workload', async () => {
  // Rare workloads get extra seeds, so that adding a workload cannot crowd them out.
  const rare = [
    'corruption',
    'membership',
    'discovery',
    'corruption',
    'auth',
    'duplicates',
    'corruption',
    'fleet',
    'snapshots',
    'full-disks',
  ];
  const missing = new Set<string>([...faults, ...crashPointNames, ...tallies]);
  for (let i = 0; i < seedsMax && missing.size > 0; i++) {
    const [seed, workload] = [1_000 + i, rare[i % rare.length]];
    // Once only faults are missing, a seed that plans none of them adds nothing.
    const plansMissingFault = drawSettings(seed, workload).plan.some(({ type }) => missing.has(type.name));
    if (!plansMissingFault && [...missing].every((name) => faults.includes(name))) continue;
    const report = await runSeed({ seed, workload });
    for (const [name, count] of [...report.faults, ...report.hits, ...report.tallies])
      if (count > 0) missing.delete(name);
  }
  expect([...missing]).toEqual([]);
});
