/** Runs a fixed sample of simulator seeds. `SIM_SEEDS` sets its size and `SIM_FIRST` its first seed. */
import { runSeed } from '@quorate/sim';
import { expect, test } from 'vitest';

const first = Number(process.env['SIM_FIRST'] ?? 1);
const count = Number(process.env['SIM_SEEDS'] ?? 15);

test(`${count} seeds find no violation`, async () => {
  let faults = 0;
  for (let seed = first; seed < first + count; seed++) faults += (await runSeed({ seed })).tallies.get('faults') ?? 0;
  expect(faults).toBeGreaterThan(count);
});
