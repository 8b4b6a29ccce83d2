/**
 * Simulates hosts that bootstrap a cluster automatically and rejoin after disk loss. A failure
 * prints its seed, which SIM_SEED replays.
 */
import { runBootstrapSeed } from '@quorate/sim';
import { expect, test } from 'vitest';
import { tally } from '../support/tally.ts';

const first = Number(process.env['SIM_FIRST'] ?? 1);
const count = Number(process.env['SIM_FORMING_SEEDS'] ?? 20);
const only = process.env['SIM_SEED'];

test(`${count} clusters bootstrap and recover automatically despite lost disks`, async () => {
  const seeds = only === undefined ? Array.from({ length: count }, (_, i) => first + i) : [Number(only)];
  const sums = { crashCount: 0, lostCount: 0, returnedCount: 0, okCount: 0 };
  for (const seed of seeds) {
    const report = await runBootstrapSeed(seed);
    for (const name of Object.keys(sums) as (keyof typeof sums)[]) sums[name] += report[name];
  }
  const { crashCount: crashes, lostCount, returnedCount, okCount } = sums;
  const disks = { 'disks lost': lostCount, 'disks that came back': returnedCount };
  tally({ clusters: seeds.length, crashes, ...disks, 'calls answered': okCount });
  if (only !== undefined) return;
  expect(sums.lostCount).toBeGreaterThanOrEqual(4 * count);
  expect(sums.returnedCount).toBeGreaterThan(count / 3);
  expect(sums.okCount).toBeGreaterThan(100 * count);
});
