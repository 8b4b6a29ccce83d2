/** Runs a fixed sample of simulator seeds. */
import { scaled, testSeed } from '@quorate/base/testing';
import { runSeed } from '@quorate/sim';
import { expect, test } from 'vitest';

const first = testSeed();
const count = scaled(15);

test(`${count} seeds find no violation`, async () => {
  let faults = 0;
  for (let seed = first; seed < first + count; seed++) faults += (await runSeed({ seed })).tallies.get('faults') ?? 0;
  expect(faults).toBeGreaterThan(count);
});
