/**
 * Runs a fixed sample of simulator seeds. `SIM_SEEDS` sets their number and `SIM_FIRST` the first.
 * `npm run sim` runs fresh ones.
 */
import { runSeed } from '@quorate/sim';
import { expect, test } from 'vitest';

const first = Number(process.env['SIM_FIRST'] ?? 1);
const count = Number(process.env['SIM_SEEDS'] ?? 50);

test(`${count} seeds find no violation`, async () => {
  for (let seed = first; seed < first + count; seed++) await runSeed({ seed });
});

test('the same seed produces an identical run', async () => {
  for (let seed = first; seed < first + 5; seed++) expect(await runSeed({ seed })).toEqual(await runSeed({ seed }));
});
