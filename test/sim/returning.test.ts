/**
 * Simulates members that crash or pause and are slow when they return, under reads and writes, and
 * counts the bytes sent to them. SIM_SEED replays one seed.
 */
import { returning, runSeed } from '@quorate/sim';
import { test } from 'vitest';

const only = process.env['SIM_SEED'];
const first = Number(only ?? process.env['SIM_FIRST'] ?? 1);
const count = only === undefined ? Number(process.env['SIM_RETURNING_SEEDS'] ?? 50) : 1;

test(`${count} clusters send returning members little more than their missing entries`, async () => {
  for (let seed = first; seed < first + count; seed++) await runSeed({ seed, scenario: returning });
});
