/**
 * Simulates clusters whose clients send requests back to back, under crashes, pauses and
 * partitions. SIM_SEED replays one seed.
 */
import { eager, runSeed } from '@quorate/sim';
import { test } from 'vitest';

const only = process.env['SIM_SEED'];
const first = Number(only ?? process.env['SIM_FIRST'] ?? 1);
const count = only === undefined ? Number(process.env['SIM_EAGER_SEEDS'] ?? 20) : 1;

test(`${count} clusters with eager clients lose nothing and converge`, async () => {
  for (let seed = first; seed < first + count; seed++) await runSeed({ seed, scenario: eager });
});
